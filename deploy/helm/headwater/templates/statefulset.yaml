{{- $name := include "headwater.name" . }}
{{- $labels := include "headwater.labels" . }}
{{- $selector := include "headwater.selector" . }}
{{- with .Values -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ .replicas }}
  serviceName: {{ $name }}-nodes
  # The store elects the owner, so no pod waits for another. Updates still go one by one.
  podManagementPolicy: Parallel
  updateStrategy: {{- toYaml .updateStrategy | nindent 4 }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge dict .podLabels (fromYaml $labels) | toYaml | nindent 8 }}
      annotations:
        # A change of the chart's own Secrets restarts the pods.
        checksum/secrets: {{ include (print $.Template.BasePath "/secrets.yaml") $ | sha256sum | quote }}
        {{- with .podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      terminationGracePeriodSeconds: {{ add .shutdownDelaySeconds .drainTimeoutSeconds .storeTimeoutSeconds 10 }}
      automountServiceAccountToken: false
      # A Service named headwater would add variables that begin with HEADWATER_.
      enableServiceLinks: false
      {{- $fields := pick . "serviceAccountName" "imagePullSecrets" "initContainers" "dnsConfig" "hostAliases"
        "affinity" "nodeSelector" "tolerations" "priorityClassName" "runtimeClassName" "schedulerName" }}
      {{- include "headwater.nonEmpty" $fields | trim | nindent 6 }}
      {{- with .topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        {{- $pods := .labelSelector | default (dict "matchLabels" (fromYaml $selector)) }}
        - {{- set (deepCopy .) "labelSelector" $pods | toYaml | nindent 10 }}
        {{- end }}
      {{- end }}
      securityContext: {{- toYaml .podSecurityContext | nindent 8 }}
      containers:
        - name: headwater
          image: {{ quote .image }}
          {{- with .imagePullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          ports:
            - { name: streams, containerPort: 4437 }
          # The image sets the listen address, the data directory and --auth.
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: HEADWATER_ADVERTISE_URL
              value: {{ include "headwater.scheme" $ }}://$(POD_NAME).{{ $name }}-nodes.{{ $.Release.Namespace }}.svc:4437
            - name: HEADWATER_DURABLE_IN
              value: {{ quote .store.url }}
            - name: HEADWATER_ROOT_KEY
              valueFrom:
                secretKeyRef:
                  name: {{ .rootKey.existingSecret | default (print $name "-root-key") | quote }}
                  key: root-key
            - name: HEADWATER_SHUTDOWN_DELAY
              value: {{ .shutdownDelaySeconds }}s
            - name: HEADWATER_DRAIN_TIMEOUT
              value: {{ .drainTimeoutSeconds }}s
            - name: HEADWATER_STORE_TIMEOUT
              value: {{ .storeTimeoutSeconds }}s
            {{- with .trustedProxies }}
            - name: HEADWATER_TRUSTED_PROXIES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- /* These Services add no header, and remote clients arrive from private addresses. */}}
            {{- if and (has .service.type (list "LoadBalancer" "NodePort")) (not (hasKey .env "HEADWATER_COMPRESS_NEARBY")) }}
            - name: HEADWATER_COMPRESS_NEARBY
              value: "true"
            {{- end }}
            {{- if .tlsSecret }}
            - name: HEADWATER_TLS_CERT
              value: /tls/tls.crt
            - name: HEADWATER_TLS_KEY
              value: /tls/tls.key
            {{- end }}
            {{- range $variable, $value := .env }}
            - name: {{ quote $variable }}
              {{- /* As text, a million would be 1e+06. */}}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
          {{- if or .envFrom .store.existingSecret .store.credentials }}
          envFrom:
            {{- with .envFrom }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- if or .store.existingSecret .store.credentials }}
            - secretRef:
                name: {{ .store.existingSecret | default (print $name "-store") | quote }}
            {{- end }}
          {{- end }}
          # These answer plain HTTP also with TLS. /-/healthz does not depend on the store.
          startupProbe:
            httpGet: { path: /-/healthz, port: streams }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /-/healthz, port: streams }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: { path: "/-/readyz?role=any", port: streams }
            # Not minReadySeconds, which older versions of Kubernetes ignore with Parallel.
            initialDelaySeconds: {{ .readyDelaySeconds }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{- toYaml .resources | nindent 12 }}
          securityContext: {{- toYaml .securityContext | nindent 12 }}
          volumeMounts:
            - { name: cache, mountPath: /data }
            {{- if .tlsSecret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
            {{- with .volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        # The store has all data, so a pod is bound to no machine.
        - { name: cache, emptyDir: {} }
        {{- with .tlsSecret }}
        - name: tls
          secret: { secretName: {{ quote . }}, defaultMode: 288 } # 0440
        {{- end }}
        {{- with .volumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
