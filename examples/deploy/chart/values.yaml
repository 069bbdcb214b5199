# The image that you have built from the Containerfile, with its registry and tag.
image: taskd
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The number of servers: 1, 3 or 5, or any number on Kafka. Without Kafka, it is fixed at the installation.
replicas: 1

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
clusterDomain: cluster.local
# For the servers' account, for example a cloud role that may use the bucket.
serviceAccountAnnotations: {}

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# The user and group of the containers. On OpenShift, which assigns them itself, set this to null.
user: 1000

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

# The console and the HTTP API. The controller must connect to the servers with HTTPS and TLS 1.3.
ingress:
  # No Ingress is created without a host.
  host: ""
  className: ""
  # The Secret with the host's certificate. Empty: the controller's default.
  tlsSecret: ""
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
