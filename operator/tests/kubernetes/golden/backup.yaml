# serviceaccount/orders
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    quorate.dev/rendered: 1abb86d7fa4e0731
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
---
# networkpolicy/orders
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    quorate.dev/rendered: 68bfb3a1e26d50c5
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 2380
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: node
          app.kubernetes.io/instance: orders
          app.kubernetes.io/name: quorate
  - ports:
    - port: 443
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
  - ports:
    - port: 988
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.169.252/32
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.169.254/32
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: fd00:ec2::23/128
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: node
          app.kubernetes.io/instance: orders
          app.kubernetes.io/name: quorate
    ports:
    - port: 2380
      protocol: TCP
  - from:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: quorate-operator
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
          app.kubernetes.io/part-of: quorate
    ports:
    - port: 2381
      protocol: TCP
  - ports:
    - port: 2379
      protocol: TCP
  - ports:
    - port: 2382
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: quorate
  policyTypes:
  - Ingress
  - Egress
---
# service/orders-peers
apiVersion: v1
kind: Service
metadata:
  annotations:
    quorate.dev/rendered: 28c4b192018231f9
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders-peers
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
spec:
  clusterIP: None
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  - name: peer
    port: 2380
    protocol: TCP
    targetPort: peer
  - name: admin
    port: 2381
    protocol: TCP
    targetPort: admin
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/name: quorate
---
# service/orders-client
apiVersion: v1
kind: Service
metadata:
  annotations:
    quorate.dev/rendered: 3564eaf4af883de2
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders-client
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
spec:
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  selector:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/name: quorate
    quorate.dev/epoch: "1"
  type: ClusterIP
---
# configmap/orders-config-44136fa355
apiVersion: v1
immutable: true
kind: ConfigMap
metadata:
  annotations:
    quorate.dev/rendered: b126e3e24ff25856
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders-config-44136fa355
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
---
# configmap/orders-settings
apiVersion: v1
data:
  settings: |
    # Settings that members take while they run, by flag name.
    auto-compaction-mode=periodic
    auto-compaction-retention=1h
    client-plaintext=true
    quota-backend-bytes=2147483648
kind: ConfigMap
metadata:
  annotations:
    quorate.dev/rendered: def20617a21ebc54
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders-settings
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
---
# poddisruptionbudget/orders
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  annotations:
    quorate.dev/rendered: 31971d5307847da3
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
spec:
  minAvailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: quorate
      quorate.dev/epoch: "1"
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
# networkpolicy/orders-verify
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    quorate.dev/rendered: 63db2536df7b615d
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders-verify
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 443
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
  - ports:
    - port: 988
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.169.252/32
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.169.254/32
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: fd00:ec2::23/128
  podSelector:
    matchLabels:
      app.kubernetes.io/component: verify
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: quorate-verify
  policyTypes:
  - Ingress
  - Egress
---
# cronjob/orders-verify
apiVersion: batch/v1
kind: CronJob
metadata:
  annotations:
    quorate.dev/rendered: 0e6531265329528b
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders-verify
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
spec:
  concurrencyPolicy: Forbid
  failedJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/component: verify
        app.kubernetes.io/instance: orders
        app.kubernetes.io/managed-by: quorate-operator
        app.kubernetes.io/name: quorate-verify
        app.kubernetes.io/part-of: quorate
        quorate.dev/cluster: orders
    spec:
      activeDeadlineSeconds: 43200
      backoffLimit: 1
      template:
        metadata:
          labels:
            app.kubernetes.io/component: verify
            app.kubernetes.io/instance: orders
            app.kubernetes.io/managed-by: quorate-operator
            app.kubernetes.io/name: quorate-verify
            app.kubernetes.io/part-of: quorate
            quorate.dev/cluster: orders
        spec:
          automountServiceAccountToken: false
          containers:
          - args:
            - backup
            - verify
            - s3://backups/orders
            - --backup-endpoint=https://s3.example.com:9000
            - --backup-region=north
            - --backup-ca-file=/etc/quorate/backup/ca/ca.crt
            - --backup-key-file=/etc/quorate/backup/encryption/keys
            - --backup-ambient-credentials
            - --timeline=20270115T080000Z
            env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  apiVersion: v1
                  fieldPath: metadata.name
            - name: TMPDIR
              value: /var/lib/quorate
            image: quorate/quorate:0.3.1
            imagePullPolicy: IfNotPresent
            name: verify
            resources:
              limits:
                memory: 1Gi
              requests:
                cpu: 100m
                memory: 256Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
              runAsNonRoot: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - mountPath: /etc/quorate/backup/encryption
              name: quorate-backup-encryption
              readOnly: true
            - mountPath: /etc/quorate/backup/ca
              name: quorate-backup-ca
              readOnly: true
            - mountPath: /token
              name: token
              readOnly: false
            - mountPath: /var/lib/quorate
              name: quorate-backup-tmp
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          serviceAccountName: orders
          volumes:
          - name: quorate-backup-encryption
            secret:
              defaultMode: 288
              optional: true
              secretName: keys
          - name: quorate-backup-ca
            secret:
              defaultMode: 288
              optional: true
              secretName: ca
          - emptyDir: {}
            name: token
          - emptyDir: {}
            name: quorate-backup-tmp
  schedule: 17 3 * * *
  successfulJobsHistoryLimit: 1
  suspend: false
---
# the set
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    quorate.dev/inputs: 58c27c3560b2603c
    quorate.dev/rendered: c3ca8a92e4fe729d
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: quorate-operator
    app.kubernetes.io/name: quorate
    app.kubernetes.io/part-of: quorate
    quorate.dev/cluster: orders
  name: orders
  namespace: data
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: KvCluster
    name: orders
    uid: 11111111-2222-3333-4444-555555555555
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: quorate
  serviceName: orders-peers
  template:
    metadata:
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: orders
        app.kubernetes.io/managed-by: quorate-operator
        app.kubernetes.io/name: quorate
        app.kubernetes.io/part-of: quorate
        quorate.dev/cluster: orders
        quorate.dev/epoch: "1"
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: node
                  app.kubernetes.io/instance: orders
                  app.kubernetes.io/name: quorate
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - node
        - --managed
        - --epoch=1
        - --data-dir=/var/lib/quorate/data
        - --name=$(POD_NAME)
        - --listen-client-urls=http://0.0.0.0:2379
        - --advertise-client-urls=http://$(POD_NAME).orders-peers.data.svc:2379
        - --listen-peer-urls=http://0.0.0.0:2380
        - --initial-advertise-peer-urls=http://$(POD_NAME).orders-peers.data.svc:2380
        - --listen-admin=0.0.0.0:2381
        - --listen-metrics-urls=http://0.0.0.0:2382
        - --log-format=json
        - --settings-file=/etc/quorate/settings/settings
        - --backup-url=s3://backups/orders
        - --backup-interval=2s
        - --backup-retention=0
        - --backup-endpoint=https://s3.example.com:9000
        - --backup-region=north
        - --backup-ca-file=/etc/quorate/backup/ca/ca.crt
        - --backup-key-file=/etc/quorate/backup/encryption/keys
        - --backup-ambient-credentials
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        envFrom:
        - configMapRef:
            name: orders-config-44136fa355
        image: quorate/quorate:0.3.1
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            sleep:
              seconds: 2
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: metrics
          periodSeconds: 10
          timeoutSeconds: 5
        name: quorate
        ports:
        - containerPort: 2379
          name: client
          protocol: TCP
        - containerPort: 2380
          name: peer
          protocol: TCP
        - containerPort: 2381
          name: admin
          protocol: TCP
        - containerPort: 2382
          name: metrics
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: metrics
          periodSeconds: 2
          timeoutSeconds: 3
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsNonRoot: true
        startupProbe:
          failureThreshold: 900
          httpGet:
            path: /livez
            port: metrics
          periodSeconds: 1
          timeoutSeconds: 5
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /var/lib/quorate
          name: data
        - mountPath: /etc/quorate/settings
          name: quorate-settings
          readOnly: true
        - mountPath: /etc/quorate/backup/encryption
          name: quorate-backup-encryption
          readOnly: true
        - mountPath: /etc/quorate/backup/ca
          name: quorate-backup-ca
          readOnly: true
        - mountPath: /token
          name: token
          readOnly: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: orders
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: node
            app.kubernetes.io/instance: orders
            app.kubernetes.io/name: quorate
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: quorate-settings
        projected:
          sources:
          - configMap:
              name: orders-settings
          - serviceAccountToken:
              audience: quorate.dev/account-check
              expirationSeconds: 86400
              path: account-token
      - name: quorate-backup-encryption
        secret:
          defaultMode: 288
          optional: true
          secretName: keys
      - name: quorate-backup-ca
        secret:
          defaultMode: 288
          optional: true
          secretName: ca
      - emptyDir: {}
        name: token
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      annotations:
        argocd.argoproj.io/compare-options: IgnoreExtraneous
        argocd.argoproj.io/sync-options: Prune=false,Delete=false
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: orders
        app.kubernetes.io/managed-by: quorate-operator
        app.kubernetes.io/name: quorate
        app.kubernetes.io/part-of: quorate
        quorate.dev/cluster: orders
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 8Gi
