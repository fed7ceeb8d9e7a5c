# Generated from the Helm chart by `make kubernetes-manifest`. See "Without Helm" in docs/reference/kubernetes.md.
# Three nodes on separate machines, with TLS and authentication. Put your image's name into a copy of this file, and run:
#   annald --make-cluster-key cluster.key
#   kubectl create secret generic annal-cluster-key --from-file=cluster.key
#   kubectl apply -f kubernetes.yaml
#   kubectl exec annal-0 -- annald --print-connection      # the URL for clients in any namespace
apiVersion: v1
kind: Service
metadata:
  name: annal
  labels: { app: annal, annal/service: nodes }
spec:
  clusterIP: None
  # The first start needs all three nodes to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: annal }
  ports:
    - { name: client, port: 7001 }
    - { name: peer, port: 7101 }
---
# For HTTP clients and an Ingress. Unlike the Service above, it lists only ready pods.
apiVersion: v1
kind: Service
metadata:
  name: annal-client
  labels: { app: annal, annal/service: client }
spec:
  selector: { app: annal }
  ports:
    - { name: client, port: 7001 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: annal
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: annal }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: annal
  annotations:
    annal/chart: "annal"
spec:
  serviceName: annal
  replicas: 3
  podManagementPolicy: Parallel
  # With Parallel, a rolling update would stop a second pod while one is unready. A change takes effect when the pods are
  # evicted one at a time, which respects the disruption budget: see docs/operations/kubernetes.md.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # removes the default from an existing StatefulSet
  minReadySeconds: 10
  selector:
    matchLabels: { app: annal }
  template:
    metadata:
      labels: { app: annal }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 701
        fsGroupChangePolicy: "OnRootMismatch"
        runAsGroup: 701
        runAsNonRoot: true
        runAsUser: 701
        seccompProfile: {"type":"RuntimeDefault"}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: annal }
      containers:
        - name: annald
          image: localhost/annal:2.0.0-dev
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: ["ALL"] }
          command: ["sh", "-c"]
          # The first pod starts as node 1. A pod that loses its volume rejoins under a random ID (auto-join).
          args:
            - exec annald --node-id $((${POD##*-} + 1))
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: SERVICE
              value: annal.$(NAMESPACE).svc
            - name: ANNAL_CLIENT_ADVERTISE
              value: $(POD).$(SERVICE):7001
            - name: ANNAL_PEER_ADVERTISE
              value: $(POD).annal:7101
            # Must list every pod.
            - name: ANNAL_INITIAL_MEMBERS
              value: >-
                1=annal-0.annal:7101/annal-0.$(SERVICE):7001,
                2=annal-1.annal:7101/annal-1.$(SERVICE):7001,
                3=annal-2.annal:7101/annal-2.$(SERVICE):7001
            - name: ANNAL_AUTO_JOIN
              value: "yes"
            - name: ANNAL_CLUSTER_KEY_FILE
              value: /run/secrets/annal/cluster.key
            # Must include the host name of an Ingress.
            - name: ANNAL_HTTP_HOSTS
              value: >-
                annal, annal.$(NAMESPACE), $(SERVICE), $(SERVICE).cluster.local,
                annal-client, annal-client.$(NAMESPACE), annal-client.$(NAMESPACE).svc,
                annal-client.$(NAMESPACE).svc.cluster.local,
                $(POD).annal, $(POD).annal.$(NAMESPACE), $(POD).$(SERVICE).cluster.local
          ports:
            - { name: client, containerPort: 7001 }
            - { name: peer, containerPort: 7101 }
          resources:
            requests:
              cpu: "1"
              memory: 6Gi
          startupProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: client }
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /var/lib/annal }
            - { name: cluster-key, mountPath: /run/secrets/annal, readOnly: true }
      volumes:
        - name: cluster-key
          secret: { secretName: "annal-cluster-key", defaultMode: 288 } # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests: { storage: 20Gi }
