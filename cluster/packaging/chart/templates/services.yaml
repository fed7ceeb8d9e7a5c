apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  clusterIP: None
  # The first start needs all three nodes to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: {{ include "annal.label" . }} }
  ports:
    - { name: client, port: 7001 }
    - { name: peer, port: 7101 }
---
# For HTTP clients and an Ingress. Unlike the Service above, it lists only ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-client
spec:
  selector: { app: {{ include "annal.label" . }} }
  ports:
    - { name: client, port: 7001 }
