# A cluster for production, with the reason for each choice. It needs the namespace `data`, a
# StorageClass `fast`, and nodes with the label topology.kubernetes.io/zone. See users.yaml for auth.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: orders
  namespace: data
spec:
  # Five tolerate two failures: one planned, one not.
  replicas: 5
  version: 0.1.1
  image:
    repository: quorate/quorate
    pullPolicy: IfNotPresent
  storage:
    size: 20Gi
    storageClassName: fast
    # No second pod can mount the volume, not even on the same node.
    accessMode: ReadWriteOncePod
    # The data outlives this object.
    whenDeleted: Retain
    whenScaled: Delete
  resources:
    # Memory holds the key index: about 140 bytes per key above the key itself.
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi}
  scheduling:
    # Never two members in one zone more than in another: a zone may fail.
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
  # Time for a leader to hand over before its pod goes.
  terminationGracePeriodSeconds: 60
  # Writes are refused with NOSPACE above this: a quarter of the volume. The rest is for what is
  # replaced and not yet cleaned up, and for a second copy while a member catches up.
  quotaBackendBytes: 5368709120
  # One hour of history for watchers and readers of the past.
  autoCompaction: {mode: Periodic, retention: 1h}
  tls:
    # The operator keeps a CA for each and renews certificates without a restart.
    peer: {mode: OperatorManaged}
    client: {mode: OperatorManaged, clientAuth: Required}
  update:
    strategy: RollingLeaderLast
    minReadySeconds: 10
    progressDeadline: 10m
  repair:
    # A volume that is gone is replaced without asking; whatever might come back is reported.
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
