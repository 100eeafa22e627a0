# The operator for its own namespace only, with Roles instead of ClusterRoles.
# Rendered from charts/quorate-operator by `cargo xtask chart --fix`, digest 4c3dfa5dbaa7af18. Do not edit.
apiVersion: v1
kind: Namespace
metadata:
  name: quorate-system
  labels:
    # The operator meets the strictest Pod Security Standard.
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvkeyspaces]
    verbs: [get, list, watch, patch]
  - apiGroups: [quorate.dev]
    resources: [kvclusters/status, kvkeyspaces/status]
    verbs: [get, update, patch]
  - apiGroups: [quorate.dev]
    resources: [kvclusters/finalizers, kvkeyspaces/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, configmaps, serviceaccounts]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
rules:
  # A name cannot restrict `create`: the object does not exist yet.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorate-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-operator
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: quorate-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-operator-lease
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: quorate-system
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-operator-metrics
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  selector:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: operator
  ports:
    - name: http
      port: 8080
      targetPort: http
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  replicas: 1
  # The old operator is gone before the new one works: they may differ in what they want.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/managed-by: kubectl
        app.kubernetes.io/name: quorate-operator
        app.kubernetes.io/part-of: quorate
        app.kubernetes.io/version: 0.4.0
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: quorate-operator
      enableServiceLinks: false
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 30
      containers:
        - name: operator
          image: quorate/quorate:0.4.0
          imagePullPolicy: IfNotPresent
          args:
            - operator
            - run
            - --listen=0.0.0.0:8080
            - --leader-elect=true
            - --lease-name=quorate-operator
            - --log-level=info
            - --log-format=json
            - --max-concurrent-reconciles=8
            - --watch-namespaces=quorate-system
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: http
              containerPort: 8080
          # Alive: the loop turns. Ready: the Kubernetes API answers and knows KvCluster.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 20
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
      tolerations:
        # Leave a dead node at once, and not after five minutes. Its members need the operator.
        - key: node.kubernetes.io/not-ready
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 0
        - key: node.kubernetes.io/unreachable
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 0
