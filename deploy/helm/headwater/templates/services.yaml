# For clients: the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "headwater.name" . }}
  labels: {{- include "headwater.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  {{- include "headwater.nonEmpty" (omit .Values.service "port" "annotations") | trim | nindent 2 }}
  selector: {{- include "headwater.selector" . | nindent 4 }}
  ports:
    - name: {{ include "headwater.scheme" . }}
      port: {{ .Values.service.port }}
      targetPort: streams
      {{- with .Values.appProtocol }}
      appProtocol: {{ quote . }}
      {{- end }}
---
# For the nodes: a name for each. They must reach an owner that is taking over or draining.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "headwater.name" . }}-nodes
  labels: {{- include "headwater.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "headwater.selector" . | nindent 4 }}
  ports:
    - name: {{ include "headwater.scheme" . }}
      port: 4437
      targetPort: streams
      {{- with .Values.appProtocol }}
      appProtocol: {{ quote . }}
      {{- end }}
