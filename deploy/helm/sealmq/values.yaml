# docs/operating/kubernetes.md explains the chart. A namespace holds one cluster, because the names of the pods are in
# the nodes' certificates. No value takes a key or a password: "sealmq kubernetes secrets" writes the Secrets.

# The image that you have built from the Containerfile, with its tag or digest.
image: sealmq
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # as in a pod: [{name: registry}]

# The CA certificates of a store for backups, if they are private: --set-file storeCA=FILE. The nodes and the backup
# jobs get them as /etc/sealmq-store/ca.pem, which the destination names with ca=.
storeCA: ""

# Gives each workload a service account of its own. Otherwise only those with serviceAccountAnnotations get one, and the
# others keep the role and the pull secrets of the namespace's default account.
serviceAccounts: false

# Each workload takes these values:
#   podLabels, podAnnotations
#   serviceAccountAnnotations   such as {eks.amazonaws.com/role-arn: ...}
#   serviceAccount              the name of an existing account to use instead
workloads:
  nodes: {}
  verify: {}
  prune: {}
  console: {}
  renewal: {}

nodes:
  # Change this only after "sealmq node add" or "sealmq node rm". Each node needs a host of its own.
  replicas: 3
  # Kubernetes refuses to change these two after the installation. To enlarge a volume, edit its claim.
  storage: 20Gi
  storageClass: ""
  cpu: 500m
  # The settings limits.memory and limits.connections. The memory of a pod follows from them.
  memoryMiB: 256
  connections: 16000
  # Other settings of "sealmq help configuration", such as {journal.grace: 20m, metrics.mailboxes: "billing.*,jobs.>"}.
  settings: {}
  zones:
    # Keep a pod pending if it cannot be spread evenly over the zones.
    required: false
    # Take a node's zone from the label that Kubernetes 1.35 copies from a host to its pods. With false, the zone in the
    # node's config.toml applies.
    fromPodLabel: true
  # Pods that wait for a repair at their next start, such as [sealmq-1].
  hold: []
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

networkPolicy:
  enabled: true
  # Who may reach the client port and the metrics, as in the "from" of a NetworkPolicy. An empty list admits nobody but
  # the pods of this chart.
  clients:
    - namespaceSelector: {}
  monitors:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}

# The jobs that verify and prune backups. Enable them after "sealmq backup init".
backups:
  enabled: false
  verifySchedule: "0 2 * * *"
  pruneSchedule: "0 5,17 * * *" # Mailbox secrets expire after 6 days, and must be gone after 7.
  memory: 1Gi # the limit of each job; see "Requests and memory" in docs/reference/backups.md
  pruneOptions: [] # such as [--keep, 30d]
  nodeSelector: {}
  tolerations: []

# A PodMonitor and the alerts, for the Prometheus Operator.
monitoring:
  enabled: false
  # The alerts cover all clusters of a Prometheus, so a second cluster does not need them.
  rules: true
  labels: {} # those by which your Prometheus selects them
  domain: svc # svc.cluster.local if the nodes' addresses end with that

# sealmq-web. It runs only on a host with the label sealmq/dedicated=console.
console:
  enabled: false
  serviceType: LoadBalancer
  sourceRanges: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16] # of the load balancer
  tlsSecret: sealmq-web-tls # empty if an Ingress ends TLS
  from: [] # who may reach the pod, as in a NetworkPolicy; empty for everybody

# A job that runs "sealmq renew". It gives the keys of the CAs to the administrators of Kubernetes.
renewal:
  enabled: false
  schedule: "0 3 * * *"
  namespace: "" # an existing namespace that has nothing else
  host: "" # the kubernetes.io/hostname of a host with the label sealmq/dedicated=ca
  path: "" # the directory from "sealmq init" on that host, owned by user 65532
