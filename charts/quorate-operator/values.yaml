# Every value of the chart, with its default. values.schema.json refuses what is not listed here;
# the table in README.md is made from these comments by `cargo xtask fix`.

image:
  # Registry and repository of the operator's image. Members have the same one, by spec.image of their KvCluster.
  repository: quorate/quorate
  # Tag. Empty: the chart's appVersion.
  tag: ""
  # Digest, as in `sha256:…`. It takes precedence over the tag.
  digest: ""
  # When to pull: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Secrets with the registry's credentials, as in `[{name: registry}]`.
imagePullSecrets: []

# Replaces the chart's name in the names of objects.
nameOverride: ""
# Replaces the whole name of objects.
fullnameOverride: ""

# Number of operator pods. One is active, the others stand by. More than 1 needs leaderElection.enabled.
replicas: 1

# Namespaces whose KvClusters are managed. Empty: all namespaces, with a ClusterRole. Otherwise one Role
# for each namespace named here, and no cluster-wide permission but those of rbac.clusterReads.
watchNamespaces: []
# Label selector of the KvClusters that are managed, as in `tier=production`. Empty: all.
watchSelector: ""

leaderElection:
  # Use a Lease, so that only one operator is active.
  enabled: true

# Log level: error, warn, info or debug.
logLevel: info
# Log format: json or text.
logFormat: json

# Number of KvClusters that are reconciled at the same time.
maxConcurrentReconciles: 8
# DNS domain of the Kubernetes cluster. Empty: members find each other by names that end in `.svc`.
clusterDomain: ""

# Additional arguments of `quorate operator run`.
extraArgs: []
# Additional environment variables, as in `[{name: HTTPS_PROXY, value: …}]`.
extraEnv: []

resources:
  requests:
    # CPU request.
    cpu: 50m
    # Memory request.
    memory: 64Mi
  limits:
    # Memory limit.
    memory: 256Mi

# Labels that a node must have.
nodeSelector: {}
# Taints that the operator's pods tolerate.
tolerations: []
# Affinity of the operator's pods.
affinity: {}
# Topology spread constraints of the operator's pods.
topologySpreadConstraints: []
# Priority class. Empty: the default one.
priorityClassName: ""
# Labels added to the operator's pods.
podLabels: {}
# Annotations added to the operator's pods.
podAnnotations: {}
# Seconds that the operator is given to finish its work and to release its Lease.
terminationGracePeriodSeconds: 30

podSecurityContext:
  # Refuse to run as root.
  runAsNonRoot: true
  # User ID of the process. On OpenShift, set it to null.
  runAsUser: 65532
  # Group ID of the process. On OpenShift, set it to null.
  runAsGroup: 65532
  seccompProfile:
    # Seccomp profile.
    type: RuntimeDefault

securityContext:
  # Let the process gain more privileges than its parent.
  allowPrivilegeEscalation: false
  # Mount the root file system read-only.
  readOnlyRootFilesystem: true
  capabilities:
    # Capabilities that are dropped.
    drop: [ALL]

serviceAccount:
  # Create the operator's ServiceAccount.
  create: true
  # Its name. Empty: the name of the release's objects, or `default` when it is not created.
  name: ""
  # Its annotations.
  annotations: {}

rbac:
  # Create Roles and RoleBindings.
  create: true
  # Add KvClusters to the built-in roles view, edit and admin.
  aggregate: true
  # Let the operator read Nodes, PersistentVolumes and StorageClasses, which have no namespace.
  # Without that, what depends on them is reported as Unknown.
  clusterReads: true

crds:
  # Install and update the CustomResourceDefinition with the chart.
  enabled: true
  # Keep it, and with it every KvCluster, when the chart is uninstalled.
  keep: true

podDisruptionBudget:
  # Create a PodDisruptionBudget, if there is more than one replica.
  enabled: true

networkPolicy:
  # Create a NetworkPolicy that allows only ingress to the HTTP port and egress to DNS, the Kubernetes API and members.
  enabled: false
  # Sources allowed on the HTTP port, as NetworkPolicy peers. Empty: any.
  metricsFrom: []
  # Ports of the Kubernetes API.
  apiServerPorts: [443, 6443]

metrics:
  service:
    # Create a Service for the operator's HTTP port.
    enabled: true
    # Its annotations.
    annotations: {}
  serviceMonitor:
    # Create a ServiceMonitor for the operator. Needs the CustomResourceDefinitions of the Prometheus operator.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Labels by which your Prometheus selects it.
    labels: {}
  podMonitor:
    # Create a PodMonitor for the members of all clusters.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Labels by which your Prometheus selects it.
    labels: {}
  prometheusRule:
    # Create a PrometheusRule with the alerts of deploy/alerts.
    enabled: false
    # Labels by which your Prometheus selects it.
    labels: {}
    # Where the runbook is, in front of `#anchor`. Set it to the address of your copy.
    runbookURL: docs/runbook.md
  dashboards:
    # Create a ConfigMap for each Grafana dashboard of deploy/dashboards.
    enabled: false
    # Labels by which Grafana's sidecar finds them.
    labels:
      grafana_dashboard: "1"
    # Annotations, such as the folder.
    annotations:
      grafana_folder: Quorate

policies:
  # Warn in `kubectl apply` about an even number of members, volumes that are deleted with the cluster, and disabled TLS.
  warnings: true
  # Reject the deletion of a KvCluster, its PVCs and their namespace, unless the KvCluster and the PVCs have the annotation `quorate.dev/allow-deletion: "true"`.
  deletionProtection: false
