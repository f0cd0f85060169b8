{{- if (.Values.networkPolicy).enabled -}}
# Nodes and clients use the same port. Outgoing connections, as to the store, are not limited.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "headwater.name" . }}
  labels: {{- include "headwater.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "headwater.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { protocol: TCP, port: 4437 }
      from:
        - podSelector:
            matchLabels: {{- include "headwater.selector" . | nindent 14 }}
        {{- with .Values.networkPolicy.from }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
