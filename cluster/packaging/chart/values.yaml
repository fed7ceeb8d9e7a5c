# docs/operations/kubernetes.md describes the procedures that use these values.

# Required: annal's image, such as REGISTRY/annal:VERSION.
image: ""
imagePullSecrets: [] # such as [{name: registry}]

# Required: an existing Secret with the entry cluster.key, from `annald --make-cluster-key cluster.key`.
clusterKeySecret: ""
# An existing TLS Secret with a certificate for clients, in the entries tls.crt and tls.key.
certificateSecret: ""

# Accounts for pods, which authenticate with their service account. A change replaces the nodes' pods, one at a time.
accounts: {}
#  checkout:
#    serviceAccount: shop/checkout # or NAME, in the release's namespace
#    grants: ["writer:Order-*"] # [] removes the account
#    limits: { connections: 20 } # optional; also subscriptions, events_per_second and bytes_per_second
# Lets their connections outlive their tokens. A new connection, as after a node's restart, still needs a current token,
# so give KurrentDB's clients a stored token instead.
keepSessions: false
# For the container that copies the signing keys. By default, its requests and limits are 100m of CPU and 32Mi of memory.
keysResources: {}

# Replaces the release's name in the names of all objects. Set it in a parent chart. It cannot change after the installation.
fullnameOverride: ""

# 3 or 5, or 1 for development.
replicas: 3
# Confirms that the last two nodes have been removed from the cluster, when you lower replicas from 5 to 3.
membersRemoved: false
# Stops all nodes and the backup, and keeps their volumes.
stopped: false
# The time limit for all nodes to become ready after an installation or upgrade. Keep it 30 seconds below Helm's --timeout.
rolloutSeconds: 270
# For the Job that replaces the pods. By default, it requests 100m of CPU and 32Mi of memory.
rolloutResources: {}

# Each node's volume. A change needs the steps in the manual.
storage:
  size: 20Gi
  class: "" # empty for the default storage class

# The memory bound of the default settings; the page cache gets what is unused (docs/reference/configuration.md). A restore gets the same.
resources:
  requests: { cpu: "1", memory: 6Gi }

# Settings of annald, with strings as values, such as {log-format: json, audit-days: "90"}.
settings: {}
# Further host names to accept in HTTP requests, such as that of an Ingress.
httpHosts: []
clusterDomain: cluster.local

service:
  # For the Service NAME-client: ClusterIP (the default), NodePort or LoadBalancer.
  type: ""
  annotations: {}
  # For both Services.
  labels: {}

backup:
  # Enables the continuous backup: an existing Secret whose entry url has a token with the grants users and read:*.
  urlSecret: ""
  size: 60Gi
  # A directory on the backup's volume, which is mounted at /backups. A restored cluster needs a new directory.
  directory: first
  # Options of `annal backup --follow`.
  options: ["--keep=2"]
  # By default, the pod requests 100m of CPU and 256Mi of memory.
  resources: {}

restore:
  # Restores this backup file or directory, such as /backups/first, into the first node's volume. Requires stopped.
  from: ""
  # Options of `annald restore`, such as ["--until=2026-01-31T09:14:00Z"].
  options: []

# For all pods.
nodeSelector: {}
tolerations: []
podLabels: {}
priorityClassName: ""
# Overrides fields of the security context. runAsUser, runAsGroup and fsGroup are 701 by default. Choose them before the
# installation. The value auto omits an ID, for platforms that assign it, such as OpenShift.
podSecurityContext: {}
# For the nodes. Unless affinity has a podAntiAffinity, each node requires a machine of its own.
affinity: {}
podAnnotations: {}
extraContainers: []
# For the nodes, the backup and the restore.
extraVolumes: []
extraVolumeMounts: []
