# The operator for all namespaces.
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
# People with the built-in roles of a namespace may do with its clusters and keyspaces what the role says.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-view
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvclusters/status, kvclusters/scale, kvkeyspaces, kvkeyspaces/status]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-edit
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvclusters/scale, kvkeyspaces]
    verbs: [create, update, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-admin
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvkeyspaces]
    verbs: [deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator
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
# What belongs to no namespace: is a lost node really gone, can a volume grow.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-reads
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-operator
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-operator
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: quorate-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-operator-reads
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-operator-reads
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: quorate-system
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
---
# Warns in `kubectl apply` about settings that are valid but risky.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-operator-warnings
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  # A warning must never block a request.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [kvclusters]
  validations:
    - expression: object.spec.replicas % 2 == 1
      messageExpression: >-
        "spec.replicas: " + string(object.spec.replicas) + " members tolerate no more failures than "
        + string(object.spec.replicas - 1) + "; use an odd number"
    - expression: object.spec.storage.whenDeleted != 'Delete'
      message: "spec.storage.whenDeleted is Delete, so deleting this KvCluster also deletes its data"
    - expression: object.spec.tls.client.mode != 'Disabled'
      message: "spec.tls.client.mode is Disabled, so client traffic is not encrypted"
    - expression: object.spec.tls.peer.mode != 'Disabled'
      message: "spec.tls.peer.mode is Disabled, so traffic between members is not encrypted"
    - expression: "!has(object.spec.repair.corruptMember)"
      message: "spec.repair.corruptMember is deprecated and ignored: remove it"
---
# Kubernetes would remove the members at once, although the operator keeps them for their tenants.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-operator-foreground-deletion
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [DELETE]
        resources: [kvclusters]
  matchConditions:
    - name: in-a-pool
      expression: oldObject.spec.?tls.?client.?authoritySecretName.hasValue()
  validations:
    - expression: >-
        dyn(request.options).?propagationPolicy.orValue('') != 'Foreground'
        || oldObject.metadata.?annotations[?'quorate.dev/replace-cluster'].orValue('') == 'true'
      messageExpression: >-
        "a deletion in the foreground would stop the keyspaces of this KvCluster: delete it in the background, or run `kubectl -n "
        + request.namespace + " annotate kvc " + oldObject.metadata.name + " quorate.dev/replace-cluster=true` first"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-operator-warnings
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  policyName: quorate-operator-warnings
  validationActions: [Warn]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-operator-foreground-deletion
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  policyName: quorate-operator-foreground-deletion
  validationActions: [Deny]
