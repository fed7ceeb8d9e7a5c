#!/bin/bash
# The first process of cluster.sh's namespaces. Starts the control plane, DNS and three machines, then runs its arguments.
#
# Addresses: 10.77.0.1 is the control plane, 10.77.0.1N machine N, 10.77.N.0/24 its pods, and 10.77.96.0/24 the Services.
set -euo pipefail
[ $$ = 1 ] || { echo "$0: use cluster.sh to start the cluster" >&2 && exit 1; }
trap 'exit 143' TERM
here=$(dirname "$0")
cd "$CLUSTER_STATE"

# start NAME COMMAND...: runs the command in the background, with its output in NAME.log.
start() {
	"${@:2}" >"$CLUSTER_LOGS/$1.log" 2>&1 &
}

# await DESCRIPTION COMMAND...: repeats the command until it succeeds.
await() {
	local deadline=$((SECONDS + 300))
	echo "waiting for $1"
	until "${@:2}" >"$CLUSTER_LOGS/wait.log" 2>&1; do
		((SECONDS < deadline)) || { echo "gave up waiting for $1; see $CLUSTER_LOGS" >&2 && exit 1; }
		sleep 2
	done
}

ip link set lo up
ip link add machines address 02:00:00:00:00:01 type bridge
ip address add 10.77.0.1/24 dev machines
ip link set machines up
printf 'nameserver 10.77.0.1\nsearch svc.cluster.local cluster.local\noptions ndots:5\n' >resolv.conf
echo 'hosts: files dns' >nsswitch.conf
mount --bind resolv.conf /etc/resolv.conf
mount --bind nsswitch.conf /etc/nsswitch.conf

# The components share one administrator's token. Pods get their service accounts' tokens, to which RBAC applies.
openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.pem -subj /CN=kubernetes \
	-addext subjectAltName=IP:10.77.0.1,IP:10.77.96.1,DNS:kubernetes.default.svc 2>"$CLUSTER_LOGS/openssl.log"
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
install -m 600 /dev/stdin "$KUBECONFIG" <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://10.77.0.1:6443", certificate-authority: "$PWD/api.pem"}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
END

start etcd etcd --data-dir etcd --unsafe-no-fsync
start apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.77.0.1 --advertise-address 10.77.0.1 \
	--tls-cert-file api.pem --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC \
	--service-account-key-file api.key --service-account-signing-key-file api.key \
	--service-account-issuer https://kubernetes.default.svc --service-cluster-ip-range 10.77.96.0/24 \
	--kubelet-preferred-address-types InternalIP
await "the API server" kubectl get --raw /readyz
common=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
start controller-manager kube-controller-manager "${common[@]}" --root-ca-file api.pem \
	--service-account-private-key-file api.key --flex-volume-plugin-dir "$PWD/plugins"
start scheduler kube-scheduler "${common[@]}"
cat >Corefile <<END
. {
	bind 10.77.0.1
	kubernetes cluster.local {
		kubeconfig $KUBECONFIG test
	}
}
END
start coredns coredns

for number in 1 2 3; do
	start "machine-$number" unshare --net --mount --uts "$here/machine.sh" "$number"
	echo $! >"machine-$number.pid"
	ip route add "10.77.$number.0/24" via "10.77.0.1$number"
done
ip route add 10.77.96.0/24 via 10.77.0.11

# A stock of local volumes takes the place of a provisioner. Each is used only once.
mkdir -p volumes/{1..3}-{1..30}
{
	cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
	for volume in {1..3}-{1..30}; do
		cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$volume}
spec:
  storageClassName: local
  capacity: {storage: 1Ti}
  accessModes: [ReadWriteOnce]
  local: {path: "$PWD/volumes/$volume"}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [machine-${volume%-*}]}]}]
END
	done
} | kubectl create --validate=false -f - >/dev/null

await "the machines" kubectl wait --for condition=Ready node/machine-{1..3}
"$here/load-image.sh" "$IMAGE" "$here/../../build"
"$here/load-image.sh" localhost/pause:1 "$here/../../build" 'ENTRYPOINT ["sleep", "infinity"]'
await "DNS" getent hosts kubernetes.default.svc
await "the default service account" kubectl get serviceaccount default
touch ready
echo "the cluster is ready"

cd "$OLDPWD"
"$@" <&0 &
wait $!
