# The image that you have built from the Containerfile. The tag's default is the chart's version. One string works too:
# "image: registry.example.org/taskd:0.7.0".
image:
  repository: ""
  tag: ""
# The same as image.pullPolicy.
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# All names begin with the release's name. nameOverride is appended to that, and fullnameOverride replaces it. Set one if
# this chart is a dependency of yours. The names are fixed at the installation.
nameOverride: ""
fullnameOverride: ""

# The number of servers: 1, 3 or 5, or any number on Kafka. Without Kafka, it is fixed at the installation.
# The same as replicaCount.
replicas: 1

# Set this to Parallel at the installation, so that a rollback replaces a pod that isn't ready. Empty: what the release
# has, or else OrderedReady for one server without Kafka, and Parallel for all others.
podManagementPolicy: ""

# The volume of each server. An empty class is the cluster's default.
storage:
  size: 20Gi
  className: ""

# For each server. docs/operate/sizing.md says how much memory a backlog needs.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 1Gi

# Whether the servers run on different nodes: required or preferred.
antiAffinity: required
# For the servers. A podAntiAffinity in `affinity` replaces antiAffinity.
affinity: {}
topologySpreadConstraints: []
# Changes to the servers' probes, such as failureThreshold.
livenessProbe: {}
readinessProbe: {}
clusterDomain: cluster.local

# The servers' account. It may read the cluster's keys.
serviceAccount:
  create: true
  # Empty: the name of the StatefulSet.
  name: ""
  # For example a cloud role that may use the bucket.
  annotations: {}
  # Whether all containers get a token for Kubernetes. taskd doesn't need it.
  automount: false

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# The label `app` is the chart's own: it selects the pods.
podLabels: {}
podAnnotations: {}
# The user and group of the containers. On OpenShift, which assigns them itself, set this to null.
user: 1000
# Changes to the chart's own contexts, which meet the Pod Security level `restricted`.
podSecurityContext: {}
securityContext: {}

# Further settings of the servers, such as TASKD_HISTORY_TIME: 7d or NAME: { valueFrom: … }, and the Secrets and files
# that they need.
env: {}
envFrom: []
volumes: []
volumeMounts: []

# Each entry becomes a Secret RELEASE-NAME with the keys TASKD_SERVER, TASKD_HTTP, token and ca.crt.
# The release's namespace gets one, and so does each of `namespaces`, which must exist.
tokens:
  workers:
    rights: ["work:*"]
    namespaces: []
  clients:
    rights: ["submit:*"]
    namespaces: []

kafka:
  # Keeps jobs and runs in Kafka: kafka://HOST:9092,HOST:9092/PREFIX. The image needs Kafka's library.
  url: ""
  # s3://BUCKET/PREFIX for the artifacts. Without it, the first server's volume has their only copy.
  bucket: ""

# The Service RELEASE-console, for the console and the HTTP API. It speaks HTTPS with TLS 1.3, and the ConfigMap
# RELEASE-authority has the certificate that verifies it.
service:
  type: ClusterIP
  port: 7401
  annotations: {}

# Opens that Service through the Gateway API, version 1.4 or later. The gateway must support BackendTLSPolicy, and
# offer TLS 1.3 to backends. For Envoy, see docs/reference/procedures/kubernetes.md.
httpRoute:
  enabled: false
  annotations: {}
  # Your gateway's listener for HTTPS, such as { name: public, namespace: gateways, sectionName: https }.
  parentRefs: []
  # The first one is the console's address.
  hostnames: []
  # Rules without backendRefs. Empty: all paths.
  rules: []

# Opens that Service through an Ingress.
ingress:
  # Null: on if there is a host.
  enabled: null
  host: ""
  className: ""
  # The Secret with the host's certificate. Empty: the controller's default.
  tlsSecret: ""
  # Instead of host and tlsSecret: lists of { host, paths: [{ path, pathType }] } and of { hosts, secretName }.
  hosts: []
  tls: []
  # Whether to add what Traefik 3.4 or later needs to verify the servers. Null: yes if className has "traefik" in it, or
  # if Traefik is installed and className lacks "nginx".
  traefik: null
  # These are for ingress-nginx. Other controllers ignore them.
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    # The largest body that taskd takes.
    nginx.ingress.kubernetes.io/proxy-body-size: 64m
    # A worker that uses HTTP must stay with the server at which it has logged in.
    nginx.ingress.kubernetes.io/upstream-hash-by: $binary_remote_addr

# For the Prometheus Operator. The chart issues its token.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

backup:
  # A cron expression, such as "0 3 * * *". No backups are made without it.
  schedule: ""
  # Your PersistentVolumeClaim for the backups. Each is a folder RELEASE-TIME in it.
  claim: ""
  # Your Secret with the key `passphrase`, which encrypts the cluster's keys in the backups.
  passphraseSecret: ""
  # How many backups of this release are kept.
  keep: 7
  # A backup that takes longer fails, so that it can't block the next ones.
  deadlineSeconds: 21600
  # The folder in `claim` from which a new release gets its data.
  restore: ""

# A Deployment of workers with the Secret RELEASE-workers. By default, they run examples/worker.mjs.
workers:
  replicas: 0
  # Creates the Deployment without a number of replicas, so that an upgrade doesn't undo your autoscaler's work.
  autoscaled: false
  # Empty: the image of the servers.
  image: ""
  args: [node, /opt/taskd/lib/node_modules/taskd/examples/worker.mjs]
  env: {}
  envFrom: []
  # Your program gets this as READINESS_PORT, for worker.run({ readinessPort }). 0: no probe.
  readinessPort: 8080
  # Give worker.run a drainTimeoutMs that is at least 3 s shorter.
  terminationGracePeriodSeconds: 60
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 512Mi
