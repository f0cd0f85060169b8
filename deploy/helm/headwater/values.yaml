# docs/guides/three-nodes.md explains how to install and upgrade.

# Required. NAME:TAG of an image that you have built from deploy/Dockerfile.
image: ""
imagePullSecrets: []

replicas: 3

# Required: one of the two.
rootKey:
  # A Secret with the key `root-key`.
  existingSecret: ""
  # Or the key itself, at least 32 characters. Helm keeps it with the release.
  value: ""

store:
  # Required. s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
  url: ""
  # A Secret whose keys are variables of docs/stores.md, such as AWS_SECRET_ACCESS_KEY.
  existingSecret: ""
  # Or these variables themselves. With a workload identity, set neither.
  credentials: {}

# An existing service account, for a workload identity.
serviceAccountName: ""

# A Secret of type kubernetes.io/tls. With it, clients and nodes use HTTPS.
tlsSecret: ""

# Networks whose X-Forwarded-* headers count: those of the ingress and of the nodes themselves.
trustedProxies: []

# Further variables for all nodes, from docs/configuration.md and docs/stores.md. No secrets.
#   AWS_REGION: eu-central-1
#   HEADWATER_STORE_DELETE_AFTER: 7d
env: {}

# A pod's grace period is the sum of these three, and 10 s.
# Twice the time in which your load balancer stops sending to a pod.
shutdownDelaySeconds: 10
drainTimeoutSeconds: 4
storeTimeoutSeconds: 10

# A new pod is ready after this time at the earliest, so an update waits before it stops the next.
# The pod could become the owner then, and CoreDNS may answer with its old address for 30 s.
readyDelaySeconds: 30

service:
  type: ClusterIP
  port: 4437
  annotations: {}

# The same for all nodes, since each can become the owner.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
    # HEADWATER_STORE_CACHE_SIZE, and the files that are being written.
    ephemeral-storage: 10Gi
  limits:
    memory: 2Gi

# For files that settings name, such as HEADWATER_JWT_KEYS or AWS_CA_BUNDLE.
volumes: []
volumeMounts: []

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
