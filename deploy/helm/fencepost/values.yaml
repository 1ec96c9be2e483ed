# docs/kubernetes.md explains these values with examples.

# Build the image as deploy/Dockerfile says, and push it to your registry.
image: fencepost
imagePullSecrets: []

cluster:
  # Runs brokers under three controllers, in place of a single node. It cannot change once there is data.
  enabled: false
  brokers: 3
  # Spreads the pods and the replicas over the zones of the nodes.
  zones: false
  # The id of an existing cluster. A new cluster draws its own.
  id: ""

# The volume of each broker. An empty class means the default class.
storage:
  size: 20Gi
  class: ""

# For each broker. The page cache counts towards the limit on memory, and serves most reads. Kubernetes reserves that limit.
resources:
  requests:
    cpu: 500m
  limits:
    memory: 2Gi

controller:
  # From deploy/Dockerfile.controller.
  image: fencepost-controller
  storage:
    size: 5Gi
    class: ""
  # For a heap of 128 MB. KAFKA_HEAP_OPTS in `env` sets another.
  resources:
    requests:
      cpu: 250m
    limits:
      memory: 512Mi

# Broker settings, such as `log.retention.hours: 72`.
settings: {}

tls:
  # A Secret with tls.key and tls.crt. Clients must then use TLS.
  secret: ""

auth:
  # Clients must log in with SCRAM-SHA-512, and ACLs apply.
  enabled: false
  # The users besides the super user `admin`.
  users: []

external:
  # The HOST:PORT at which clients outside Kubernetes reach each broker, in the order of the pods.
  addresses: []
  # The type and the annotations of each broker's Service.
  type: LoadBalancer
  annotations: {}

networkPolicy:
  enabled: false
  # The peers that may reach the Kafka port and the console. By default they are the pods of this namespace.
  clients:
    - podSelector: {}
  # The peers that may read the metrics.
  monitoring:
    - podSelector: {}

metrics:
  # Serves metrics on port 9404, and gives the pods the annotations prometheus.io/*.
  enabled: false
  # Adds a PodMonitor and a PrometheusRule for the Prometheus Operator, with these labels.
  operator: false
  labels: {}

backup:
  # Keeps a backup running to s3://BUCKET/PREFIX, or to pvc://CLAIM/FOLDER on a claim of yours.
  store: ""
  keep: 7d
  # More options of `fencepost backup run`, such as --exclude=scratch.
  options: []
  # A Secret with AWS_ variables, or a service account with a role. A restore uses them too.
  secret: ""
  serviceAccount: ""
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

restore:
  # Fills the volumes of a new release from this store. No node runs while it is set.
  store: ""
  # Options of `fencepost backup restore`, such as --keep-records.
  options: []

# These apply to all pods.
env: []
nodeSelector: {}
tolerations: []
podAnnotations: {}

# A Job checks each change, and creates the Secrets. Without it the chart needs no Role, and gives the plain manifests.
# It cannot change while a cluster runs, because the protocol between the nodes depends on it.
setup: true
