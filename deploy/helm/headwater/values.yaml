# docs/guides/three-nodes.md explains how to install and upgrade.

# Required. NAME:TAG of an image that you have built from deploy/Dockerfile.
image: ""
# Empty: the default of Kubernetes for the image's tag.
imagePullPolicy: ""
imagePullSecrets: []

# The name of the StatefulSet and the Service. Empty: the release's name, with "headwater" in it.
fullnameOverride: ""
# For all objects and the pods.
commonLabels: {}

replicas: 3

# RollingUpdate restarts the pods by their numbers, whichever is the owner.
# With OnDelete, deploy/helm/restart-pods restarts the standbys first and the owner last.
updateStrategy:
  type: RollingUpdate

# Required: one of the two.
rootKey:
  # A Secret with the key `root-key`.
  existingSecret: ""
  # Or the key itself, at least 32 characters. Helm keeps it with the release.
  value: ""

store:
  # Required. s3://S3_BUCKET/PREFIX, gs://GCS_BUCKET/PREFIX or az://CONTAINER/PREFIX.
  url: ""
  # A Secret whose keys are variables of docs/stores.md, such as AWS_SECRET_ACCESS_KEY.
  existingSecret: ""
  # Or these variables themselves. With a workload identity, set neither.
  credentials: {}

# An existing service account, for a workload identity.
# AKS also needs podLabels: { azure.workload.identity/use: "true" }.
serviceAccountName: ""

# A Secret of type kubernetes.io/tls. With it, clients and nodes use HTTPS.
tlsSecret: ""

# Networks whose X-Forwarded-* headers count: those of the ingress and of the nodes themselves.
# With a NodePort or LoadBalancer Service, also set service.externalTrafficPolicy to Local.
# Otherwise outside clients arrive from these networks, and can forge their address.
trustedProxies: []

# Further variables for all nodes, from docs/configuration.md and docs/stores.md. No secrets.
#   AWS_REGION: eu-central-1
#   HEADWATER_STORE_DELETE_AFTER: 1d
# For the new cluster of a split (docs/guides/several-clusters.md), the store.url of the old one:
#   HEADWATER_SPLIT_FROM: s3://S3_BUCKET/PREFIX
env: {}
# Secrets and ConfigMaps with further variables, such as { secretRef: { name: NAME } }.
envFrom: []

# A pod's grace period is the sum of these three, and 10 s.
# Twice the time in which your load balancer stops sending to a pod.
shutdownDelaySeconds: 10
drainTimeoutSeconds: 4
storeTimeoutSeconds: 10

# A new pod is ready after this time at the earliest, so an update waits before it stops the next.
# The pod could become the owner then, and CoreDNS may answer with its old address for 30 s.
readyDelaySeconds: 30

service:
  # LoadBalancer and NodePort also set HEADWATER_COMPRESS_NEARBY, unless `env` has it.
  type: ClusterIP
  port: 4437
  annotations: {}
  # Empty values leave the defaults of Kubernetes.
  ipFamilyPolicy: ""
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

# The protocol that both Services declare for their port. In a service mesh such as Istio, set `tcp`:
# its proxies treat a port named `http` as HTTP, and refuse the Upgrade by which nodes connect.
appProtocol: ""

# Limits who may connect to the pods. The nodes always reach each other.
networkPolicy:
  enabled: false
  # Clients, the ingress and Prometheus, as peers of a NetworkPolicy. Here: the pods' namespace.
  from:
    - podSelector: {}

# The same for all nodes, since each can become the owner.
# Near the memory limit, the cluster refuses new streams with 507.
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
initContainers: []

# `null` removes a member. OpenShift assigns runAsUser, runAsGroup and fsGroup itself.
podSecurityContext:
  # The image's user `nonroot`.
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }

# A constraint without a labelSelector gets one for the release's pods.
topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: DoNotSchedule
    nodeTaintsPolicy: Honor
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway

podAnnotations: {}
podLabels: {}

# These become the fields of the same names in the pods.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
runtimeClassName: ""
schedulerName: ""
dnsConfig: {}
hostAliases: []
