# All values of the chart, with their defaults. values.schema.json rejects any other value.
# `cargo xtask fix` generates the table in README.md from these comments.

image:
  # Registry and repository of the operator's image. Set the members' image in `spec.image` of each KvCluster.
  repository: quorate/quorate
  # Image tag. If empty, the chart's appVersion is used.
  tag: ""
  # Image digest, such as `sha256:…`. It takes precedence over the tag.
  digest: ""
  # Image pull policy: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Image pull Secrets, such as `[{name: registry}]`.
imagePullSecrets: []

# Overrides the chart's name in object names.
nameOverride: ""
# Overrides the full name of the objects.
fullnameOverride: ""

# Number of operator pods. One is active, and the others are on standby. More than one requires `leaderElection.enabled`.
replicas: 1

# Namespaces whose KvClusters the operator manages, with a Role in each. If empty, it manages all namespaces
# with a ClusterRole.
watchNamespaces: []
# Label selector for the KvClusters to manage, such as `tier=production`. If empty, all are managed.
watchSelector: ""

leaderElection:
  # Use a Lease, so that only one operator is active.
  enabled: true

# Log level: error, warn, info or debug.
logLevel: info
# Log format: json or text.
logFormat: json

# Maximum number of KvClusters that are reconciled concurrently.
maxConcurrentReconciles: 8
# DNS domain of the Kubernetes cluster, if it is not `cluster.local`. It is added to all certificates, and to
# the member addresses of new clusters. Clusters keep it if you remove this value.
clusterDomain: ""

# Additional arguments for `quorate operator run`.
extraArgs: []
# Additional environment variables, such as `[{name: HTTPS_PROXY, value: …}]`.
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

# Node selector of the operator's pods.
nodeSelector: {}
# Tolerations of the operator's pods. By default, a pod is evicted as soon as its node is not ready or
# unreachable. A toleration for these taints overrides that.
tolerations: []
# Affinity of the operator's pods.
affinity: {}
# Topology spread constraints of the operator's pods.
topologySpreadConstraints: []
# PriorityClass of the operator's pods.
priorityClassName: ""
# Labels added to the operator's pods.
podLabels: {}
# Annotations added to the operator's pods.
podAnnotations: {}
# Seconds that the operator has to finish its work and release its Lease.
terminationGracePeriodSeconds: 30

podSecurityContext:
  # Require a user other than root.
  runAsNonRoot: true
  # User ID of the process. On OpenShift, set it to null.
  runAsUser: 65532
  # Group ID of the process. On OpenShift, set it to null.
  runAsGroup: 65532
  seccompProfile:
    # Seccomp profile.
    type: RuntimeDefault

securityContext:
  # Allow the process to gain more privileges than its parent.
  allowPrivilegeEscalation: false
  # Mount the root file system read-only.
  readOnlyRootFilesystem: true
  capabilities:
    # Linux capabilities to drop.
    drop: [ALL]

serviceAccount:
  # Create the operator's ServiceAccount.
  create: true
  # Name of the ServiceAccount. If empty, it is the release's full name, or `default` if `create` is false.
  name: ""
  # Annotations of the ServiceAccount.
  annotations: {}

rbac:
  # Create the operator's roles and role bindings.
  create: true
  # Add permissions for KvClusters to the built-in roles view, edit and admin.
  aggregate: true
  # Allow the operator to read Nodes, PersistentVolumes and StorageClasses. It needs them to detect
  # deleted nodes, and to check that a volume can be expanded.
  clusterReads: true

crds:
  # Install and update the CustomResourceDefinition with the chart.
  enabled: true
  # Keep the CustomResourceDefinition, and therefore every KvCluster, when the chart is uninstalled.
  keep: true

podDisruptionBudget:
  # Create a PodDisruptionBudget for the operator if it has more than one replica.
  enabled: true

networkPolicy:
  # Create a NetworkPolicy for the operator. It allows ingress only to the HTTP port, and egress only to
  # DNS, the Kubernetes API and the members.
  enabled: false
  # NetworkPolicy peers that may connect to the HTTP port. If empty, any source may connect.
  metricsFrom: []
  # Ports of the Kubernetes API server.
  apiServerPorts: [443, 6443]

metrics:
  service:
    # Create a Service for the operator's HTTP port.
    enabled: true
    # Annotations of the Service.
    annotations: {}
  serviceMonitor:
    # Create a ServiceMonitor for the operator. This requires the Prometheus Operator's CRDs.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Labels that your Prometheus uses to select the ServiceMonitor.
    labels: {}
  podMonitor:
    # Create a PodMonitor for the members of all clusters.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Labels that your Prometheus uses to select the PodMonitor.
    labels: {}
  prometheusRule:
    # Create a PrometheusRule with the alerts in deploy/alerts.
    enabled: false
    # Labels that your Prometheus uses to select the PrometheusRule.
    labels: {}
    # URL of your copy of the runbook. Each alert appends its own `#anchor`.
    runbookURL: docs/runbook.md
  dashboards:
    # Create a ConfigMap for each Grafana dashboard in deploy/dashboards.
    enabled: false
    # Labels that Grafana's sidecar uses to find the ConfigMaps.
    labels:
      grafana_dashboard: "1"
    # Annotations of the ConfigMaps, such as the Grafana folder.
    annotations:
      grafana_folder: Quorate

policies:
  # Make `kubectl apply` warn about an even number of members, `whenDeleted: Delete`, and disabled TLS.
  warnings: true
  # Reject the deletion of a KvCluster, its PVCs and their namespace, unless the KvCluster and the PVCs have the annotation `quorate.dev/allow-deletion: "true"`.
  deletionProtection: false
  # Reject the deletion of a pool's KvCluster in the foreground, which would stop its keyspaces.
  keyspaceProtection: true
