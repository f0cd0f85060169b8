{{- /* Renders nothing. Refuses values that the schema cannot explain well. */}}

{{- $_ := required "set image: build deploy/Dockerfile and push it to your registry" .Values.image }}
{{- $_ = required "set store.url, for example to s3://S3_BUCKET/PREFIX" .Values.store.url }}

{{- with .Values.rootKey }}
{{- $_ = required "set rootKey.existingSecret or rootKey.value" (or .existingSecret .value) }}
{{- if and .existingSecret .value }}
{{- fail "set only one of rootKey.existingSecret and rootKey.value" }}
{{- else if and .value (lt (len .value) 32) }}
{{- fail "rootKey.value needs at least 32 characters: openssl rand -hex 32" }}
{{- end }}
{{- end }}

{{- if and .Values.store.existingSecret .Values.store.credentials }}
{{- fail "set only one of store.existingSecret and store.credentials" }}
{{- end }}

{{- if and (eq .Values.updateStrategy.type "OnDelete") .Values.updateStrategy.rollingUpdate }}
{{- fail "remove updateStrategy.rollingUpdate: the type is OnDelete" }}
{{- end }}

{{- range $label, $_ := include "headwater.selector" . | fromYaml }}
{{- if or (hasKey $.Values.commonLabels $label) (hasKey $.Values.podLabels $label) }}
{{- fail (printf "remove the label %s: the chart selects its pods by it" $label) }}
{{- end }}
{{- end }}

{{- range $variable, $value := dict
  "HEADWATER_ADVERTISE_URL" "the pod's name"
  "HEADWATER_DRAIN_TIMEOUT" "drainTimeoutSeconds"
  "HEADWATER_DURABLE_IN" "store.url"
  "HEADWATER_ROOT_KEY" "rootKey"
  "HEADWATER_SHUTDOWN_DELAY" "shutdownDelaySeconds"
  "HEADWATER_STORE_TIMEOUT" "storeTimeoutSeconds"
  "HEADWATER_TLS_CERT" "tlsSecret"
  "HEADWATER_TLS_KEY" "tlsSecret"
  "HEADWATER_TRUSTED_PROXIES" "trustedProxies"
}}
{{- if hasKey $.Values.env $variable }}
{{- fail (printf "remove env.%s: the chart sets it from %s" $variable $value) }}
{{- end }}
{{- end }}
