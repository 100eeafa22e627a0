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
    quorate.dev/rendered: 70433d260580eac0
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
    quota-backend-bytes=2147483648
kind: ConfigMap
metadata:
  annotations:
    quorate.dev/rendered: f8c509b7c8d268e8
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
# the set
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    quorate.dev/inputs: 0dbb173fd0fffb59
    quorate.dev/rendered: 1f4727a20f03166d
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
        - --listen-client-urls=https://0.0.0.0:2379
        - --advertise-client-urls=https://$(POD_NAME).orders-peers.data.svc:2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --initial-advertise-peer-urls=https://$(POD_NAME).orders-peers.data.svc:2380
        - --listen-admin=0.0.0.0:2381
        - --listen-metrics-urls=http://0.0.0.0:2382
        - --log-format=json
        - --settings-file=/etc/quorate/settings/settings
        - --admin-cert-file=/etc/quorate/tls/admin/tls.crt
        - --admin-key-file=/etc/quorate/tls/admin/tls.key
        - --admin-trusted-ca-file=/etc/quorate/tls/admin/ca.crt
        - --admin-cert-allowed-cn=orders.data.operator
        - --peer-cert-file=/etc/quorate/tls/peer/tls.crt
        - --peer-key-file=/etc/quorate/tls/peer/tls.key
        - --peer-trusted-ca-file=/etc/quorate/tls/peer/ca.crt
        - --peer-cert-allowed-cn=orders.data.member
        - --cert-file=/etc/quorate/tls/client/tls.crt
        - --key-file=/etc/quorate/tls/client/tls.key
        - --trusted-ca-file=/etc/quorate/tls/client/ca.crt
        - --client-cert-auth
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        envFrom:
        - configMapRef:
            name: orders-config-44136fa355
        image: quorate/quorate:0.4.0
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
        - mountPath: /etc/quorate/tls/admin
          name: tls-admin
          readOnly: true
        - mountPath: /etc/quorate/tls/peer
          name: tls-peer
          readOnly: true
        - mountPath: /etc/quorate/tls/client
          name: tls-client
          readOnly: true
        - mountPath: /etc/quorate/settings
          name: quorate-settings
          readOnly: true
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
      - name: tls-admin
        secret:
          defaultMode: 288
          secretName: orders-peer-tls
      - name: tls-peer
        secret:
          defaultMode: 288
          secretName: orders-peer-tls
      - name: tls-client
        secret:
          defaultMode: 288
          secretName: orders-client-tls
      - name: quorate-settings
        projected:
          sources:
          - configMap:
              name: orders-settings
          - serviceAccountToken:
              audience: quorate.dev/account-check
              expirationSeconds: 86400
              path: account-token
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
