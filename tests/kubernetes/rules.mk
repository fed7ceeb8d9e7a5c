# check-chart: lints and renders the Helm chart, without a cluster.
# check-kubernetes: follows the Kubernetes page in a private cluster. It needs root or sudo. TESTS='drain restore' selects
#         the scenarios whose names contain these words.
# kubernetes-cluster: runs the same cluster, empty, until it is interrupted. See README.md in this directory.
# kubernetes-manifest: regenerates kubernetes.yaml from the chart.
KUBERNETES         := build/kubernetes
KUBERNETES_helm    := kubernetes-helm=4.2.0
KUBERNETES_server  := kubernetes-server=1.34.3
KUBERNETES_node    := kubernetes-node=1.34.3
KUBERNETES_client  := kubernetes-client=1.34.3
KUBERNETES_etcd    := etcd=3.4.16
KUBERNETES_coredns := coredns=1.8.4
WITH_HELM           = PATH="$(abspath $(KUBERNETES))/helm/bin:$$PATH"
INTEGRATION_SUITES += check-chart
INTEGRATION_SETUP  += build/container-tools/.complete
TYPED_TESTS        += $(wildcard tests/kubernetes/*.py)

$(KUBERNETES)/%/.complete:
	@echo "  FETCH $(KUBERNETES_$*) into $(@D)"
	@rm -rf $(@D) && mkdir -p $(KUBERNETES)
	@tests/versions/fetch.sh $(@D) $(KUBERNETES_$*)
	@touch $@

kubernetes-manifest: $(KUBERNETES)/helm/.complete
	@$(WITH_HELM) cluster/packaging/chart.sh manifest $(VERSION) cluster/packaging/containers

check-chart: $(KUBERNETES)/helm/.complete build/container-tools/.complete
	@$(WITH_HELM) ANNAL_VERSION=$(VERSION) $(CONTAINER_TOOLS)/bin/python -B tests/kubernetes/test_chart.py --verbose $(TESTS)

kubernetes-tools: image-files $(patsubst %,$(KUBERNETES)/%/.complete,helm server node client etcd coredns)
	@cluster/install-packages.sh podman runc containernetworking-plugins nftables iproute2 openssl procps
	@tests/integration/unpack-server.sh containerd

# 143 is the exit code after `cluster.sh stop`.
kubernetes-cluster: kubernetes-tools
	@$(AS_ROOT) tests/kubernetes/cluster.sh run sleep infinity || [ $$? = 143 ]

check-kubernetes: kubernetes-tools
	@PYTHONPATH=tests/compat $(COMPAT_PYTHON) -B tests/kubernetes/previous_release.py $(KUBERNETES)/previous
	@$(AS_ROOT) tests/kubernetes/cluster.sh run env PYTHONPATH=client/python \
	    $(PYTHON) -B tests/kubernetes/test_cluster.py --verbose $(TESTS:%=-k %)

.PHONY: check-chart check-kubernetes kubernetes-cluster kubernetes-manifest kubernetes-tools
