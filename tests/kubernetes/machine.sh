#!/bin/bash
# One machine of the test cluster: containerd, a kubelet and kube-proxy. control-plane.sh runs it in new namespaces.
# usage: machine.sh NUMBER
set -euo pipefail
number=$1 name=machine-$1
mkdir -p "$CLUSTER_STATE/$name"/{lib,log,cni}
cd "$CLUSTER_STATE/$name"

hostname "$name"
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind log /var/log
mount --make-rshared /

# The kubelet would change these settings for the whole host. It sees private files with the values that it expects.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done

ip link add eth0 type veth peer name "$name" netns 1
nsenter --target 1 --net ip link set dev "$name" master machines up
ip link set lo up
ip link set eth0 up
ip address add "10.77.0.1$number/24" dev eth0
ip route add 10.77.96.0/24 dev eth0
for other in 1 2 3; do
	[ "$other" = "$number" ] || ip route add "10.77.$other.0/24" via "10.77.0.1$other"
done
echo 1 >/proc/sys/net/ipv4/ip_forward

cat >cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.77.$number.0/24", "routes": [{"dst": "10.77.0.0/16"}]}}]}
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
disable_apparmor = true
restrict_oom_score_adj = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
resolvConf: ""
protectKernelDefaults: true
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
oomScoreAdj: 0
makeIPTablesUtilChains: false
evictionHard: {memory.available: 0%}
imageGCHighThresholdPercent: 100
volumePluginDir: /var/lib/kubelet/volume-plugins
syncFrequency: 10s # how soon a pod sees a changed Secret
END

containerd --config containerd.toml >"$CLUSTER_LOGS/$name-containerd.log" 2>&1 &
# With 0, kube-proxy leaves the host's connection tracking settings alone.
kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr "10.77.$number.0/24" --oom-score-adj 0 \
	--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 \
	>"$CLUSTER_LOGS/$name-proxy.log" 2>&1 &
until ctr version; do sleep 1; done
exec kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.77.0.1$number"
