# A cluster for production, with the reason for each choice. It needs the namespace `data`, a
# StorageClass `fast`, and nodes with the label topology.kubernetes.io/zone. See users.yaml for auth.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: orders
  namespace: data
spec:
  # Five members can survive a failure during maintenance.
  replicas: 5
  version: 0.4.0
  image:
    repository: quorate/quorate
    pullPolicy: IfNotPresent
  storage:
    size: 20Gi
    storageClassName: fast
    # No other pod can mount the volume, even on the same node.
    accessMode: ReadWriteOncePod
    # Keep the PVCs if this object is deleted.
    whenDeleted: Retain
    whenScaled: Delete
  resources:
    # Memory holds the key index. See docs/monitoring.md#sizing. There is no CPU limit,
    # because throttling can cause elections.
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi}
  scheduling:
    # Spread the members evenly over the zones. With three zones, the cluster survives losing one.
    topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: quorate
            app.kubernetes.io/instance: orders
            app.kubernetes.io/component: node
  podMetadata:
    annotations:
      team.example.com/owner: payments
  # Time for a leader to transfer leadership and shut down.
  terminationGracePeriodSeconds: 60
  # Writes are rejected with NOSPACE above this size. Keep it at or below a quarter of the volume.
  quotaBackendBytes: 5368709120
  # Keep one hour of history for watchers and for reads at earlier revisions.
  autoCompaction: {mode: Periodic, retention: 1h}
  tls:
    # The operator creates separate CAs for peers and clients, and renews the certificates.
    peer: {mode: OperatorManaged}
    client: {mode: OperatorManaged, clientAuth: Required}
  update:
    strategy: RollingLeaderLast
    minReadySeconds: 10
    progressDeadline: 10m
  repair:
    # Replace a member automatically only if its data is lost. Report the other failures.
    lostVolume: Replace
    nodeGone: Report
    crashLoop: Report
    learnerDeadline: 15m
  recovery: {minOutage: 5m}
  podDisruptionBudget: {enabled: true, unhealthyPodEvictionPolicy: IfHealthyBudget}
  networkPolicy:
    enabled: true
    clientFrom:
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: shop
