#!/bin/sh
# Makes the files that derive from the Helm chart.
# usage: cluster/packaging/chart.sh package VERSION DIRECTORY     writes annal-VERSION.tgz; does not need Helm
#        cluster/packaging/chart.sh manifest VERSION DIRECTORY    writes kubernetes.yaml
set -eu
here=$(dirname "$0")
version=$2 into=$3

if [ "$(grep -cxF -e "version: $version" -e "appVersion: $version" "$here/chart/Chart.yaml")" != 2 ]; then
	echo "$0: set version and appVersion to $version in $here/chart/Chart.yaml" >&2
	exit 1
fi

case $1 in
package)
	tar --create --gzip --file "$into/annal-$version.tgz" --directory "$here" --transform 's/^chart/annal/' \
		--sort=name --owner=0 --group=0 --numeric-owner chart
	;;
manifest)
	objects=$(helm template annal "$here/chart" --set "image=localhost/annal:$version,clusterKeySecret=annal-cluster-key" \
		--show-only templates/services.yaml --show-only templates/nodes.yaml)
	cat >"$into/kubernetes.yaml" <<END
# Generated from the Helm chart by \`make kubernetes-manifest\`. See "Without Helm" in docs/reference/kubernetes.md.
# Three nodes on separate machines, with TLS and authentication. Put your image's name into a copy of this file, and run:
#   annald --make-cluster-key cluster.key
#   kubectl create secret generic annal-cluster-key --from-file=cluster.key
#   kubectl apply -f kubernetes.yaml
#   kubectl exec annal-0 -- annald --print-connection      # the URL for clients in any namespace
$(printf '%s\n' "$objects" | sed -e 1d -e '/^# Source: /d' -e '/^$/d')
END
	;;
*)
	echo "$0: expected 'package' or 'manifest'" >&2
	exit 1
	;;
esac
