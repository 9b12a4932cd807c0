# The values of the chart. docs/operating/kubernetes.md shows how to use them.

image:
  # Build deploy/Dockerfile, and push the image to your registry.
  repository: kvorum
  # Defaults to the appVersion of the chart.
  tag: ""
  # sha256:…, which replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# The name of the Service and the prefix of the pods, called NAME below. Defaults to RELEASE-kvorum,
# or to the name of the release if that contains "kvorum". It is fixed at installation.
fullnameOverride: ""
clusterDomain: cluster.local

# The number of nodes, at least 3. When an upgrade lowers it, a Job first lets the surplus nodes
# hand over their keys, so give `helm upgrade` a --timeout that is long enough.
replicas: 3

# The processes of each pod, which serve from one core each (docs/operating/processes.md). They
# share settings.memory. Raise `resources` by a core and 300 MB for each further process, and by
# 80 MB for their supervisor.
processes: 1

# Values of topology.kubernetes.io/zone. Each zone gets a StatefulSet, the nodes are divided among
# them, and the replicas of a key are in distinct zones. The list is fixed at installation.
# Without it the pods are spread over zones, but with more than three nodes two replicas of a key
# may share a zone. With it, a Job replaces the pods one at a time, so give `helm upgrade` a
# --timeout of a few minutes for each node.
zones: []

# The nodes scale their StatefulSet according to their load, and `replicas` is the minimum.
autoscaling:
  enabled: false
  maxReplicas: 9

# Settings of docs/reference/configuration.md, by their keys.
settings:
  # The memory limit below must be higher by at least 300 MB for each process, and by 80 MB more
  # with several processes.
  memory: 1gb
# The text of a TOML configuration file, for [[keyspaces]] tables.
config: ""

auth:
  # A Secret with the keys `password` (of the user default) and `cluster` (32 or more characters).
  # Without it the chart generates a Secret once, and keeps it after an uninstall. Tools that use
  # `helm template`, such as Argo CD, need this value, because they cannot read a generated Secret.
  existingSecret: ""
  # A Secret whose key `users.acl` is an ACL file with more users.
  aclSecret: ""

tls:
  enabled: false
  # Accepts plaintext as well. A running cluster needs this step to turn TLS on or off.
  allowPlaintext: false
  # A Secret with tls.crt, tls.key and ca.crt. The certificate must be valid for NAME.NAMESPACE.svc
  # and *.NAME-nodes.NAMESPACE.svc. Nodes load a renewed certificate without a restart.
  existingSecret: ""
  # Alternatively, cert-manager issues the certificate. The issuer must provide ca.crt.
  certManager:
    # For example { name: my-ca, kind: ClusterIssuer }.
    issuerRef: {}
    duration: 2160h
    # Additional names, such as that of a load balancer.
    dnsNames: []
  # Clients need a certificate as well as a password. The nodes and the Jobs use that of the nodes,
  # so it needs the usage clientAuth.
  requireClientCertificates: false
  # A Secret whose ca.crt holds the authorities of the clients and of the nodes. Defaults to the
  # ca.crt of the nodes.
  clientCaSecret: ""

metrics:
  # Serves /metrics on port 9101 of the pods, without TLS or login. It shows no keys or values.
  # With ten or more processes the port is 9100.
  enabled: true
  # Adds the prometheus.io/… annotations to the pods.
  annotations: true
  # These two need the Prometheus Operator.
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  rules:
    enabled: false
    labels: {}
  # A ConfigMap for the dashboard sidecar of Grafana.
  dashboard:
    enabled: false
    labels: { grafana_dashboard: "1" }

backup:
  enabled: false
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # s3://BUCKET/PREFIX
  destination: ""
  # The number of backups to keep.
  keep: 7
  # An interval such as 1m. A Deployment then makes restore points, instead of `schedule` and `keep`.
  every: ""
  # The restore points to keep: all for a day, one an hour for a week, and one a day for a month.
  retain: all:1d,1h:7d,1d:30d
  # The URL of S3-compatible storage. Defaults to AWS.
  endpoint: ""
  region: ""
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without it, the role of the
  # ServiceAccount NAME-backup is used, which an annotation such as eks.amazonaws.com/role-arn names.
  existingSecret: ""
  serviceAccountAnnotations: {}
  # A Secret whose ca.crt is the private authority of the storage.
  caSecret: ""
  # A scheduled backup that takes longer is stopped, so that it cannot block later backups.
  activeDeadlineSeconds: 43200

# Kubernetes does not allow an upgrade to change these. To grow a volume, edit its claim.
persistence:
  size: 50Gi
  storageClass: ""

service:
  type: ClusterIP
  # The nodes accept IPv4 and IPv6. SingleStack publishes only the first family of the cluster.
  ipFamilyPolicy: PreferDualStack
  annotations: {}

proxy:
  # Creates the ConfigMap NAME-haproxy, for HAProxy as a sidecar of an application, which listens
  # here: 127.0.0.1:6379, or the path of a Unix socket. See docs/guides/one-address.md.
  address: ""

# Lets a drain evict only one node at a time.
podDisruptionBudget:
  enabled: true

resources:
  requests: { cpu: "1", memory: 2Gi }
  limits: { memory: 2Gi }
# For the Jobs that back up, replace pods, scale down and test.
jobResources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 1Gi }

# These satisfy the Pod Security Standard "restricted".
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

# How long a pod may wait until it is safe to stop.
terminationGracePeriodSeconds: 120
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# Replaces the constraints that spread the pods over machines and zones.
topologySpreadConstraints: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
