{{/* A StatefulSet with more than 52 characters cannot label its pods. */}}
{{- define "headwater.name" -}}
{{- $name := .Release.Name }}
{{- if not (contains "headwater" $name) }}{{ $name = print $name "-headwater" }}{{ end }}
{{- $name | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "headwater.labels" -}}
app.kubernetes.io/name: headwater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "headwater.scheme" -}}
{{ if .Values.tlsSecret }}https{{ else }}http{{ end }}
{{- end }}
