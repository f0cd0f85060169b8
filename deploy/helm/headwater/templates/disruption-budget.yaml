apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "headwater.name" . }}
  labels: {{- include "headwater.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Otherwise an outage of the store, in which no node is ready, blocks the drain of a machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "headwater.selector" . | nindent 6 }}
