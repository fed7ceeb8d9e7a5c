# Three nodes, one on each machine. Clients in the cluster: annal://annal-0.annal:7001,annal-1.annal:7001,annal-2.annal:7001
apiVersion: v1
kind: Service
metadata:
  name: annal
spec:
  clusterIP: None
  # The first start needs all three nodes to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: annal }
  ports:
    - { name: client, port: 7001 }
    - { name: peer, port: 7101 }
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
spec:
  serviceName: annal
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: annal }
  template:
    metadata:
      labels: { app: annal }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 701, fsGroup: 701 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: annal }
      containers:
        - name: annald
          image: annal
          command: ["sh", "-c"]
          # annal-0 is node 1.
          args:
            - >-
              exec annald --node-id $((${HOSTNAME##*-} + 1))
              --client-advertise $HOSTNAME.annal:7001 --peer-advertise $HOSTNAME.annal:7101
          env:
            - name: ANNAL_INITIAL_MEMBERS
              value: "1=annal-0.annal:7101/annal-0.annal:7001,2=annal-1.annal:7101/annal-1.annal:7001,3=annal-2.annal:7101/annal-2.annal:7001"
          ports:
            - { containerPort: 7001 }
            - { containerPort: 7101 }
          livenessProbe:
            httpGet: { path: /livez, port: 7001 }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: 7001 }
            periodSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /var/lib/annal }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests: { storage: 20Gi }
