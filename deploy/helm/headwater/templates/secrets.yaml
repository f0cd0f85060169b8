{{- with .Values.rootKey.value }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "headwater.name" $ }}-root-key
  labels: {{- include "headwater.labels" $ | nindent 4 }}
data:
  root-key: {{ b64enc . | quote }}
{{- end }}
{{- with .Values.store.credentials }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "headwater.name" $ }}-store
  labels: {{- include "headwater.labels" $ | nindent 4 }}
data:
  {{- range $variable, $value := . }}
  {{ $variable }}: {{ b64enc $value | quote }}
  {{- end }}
{{- end }}
