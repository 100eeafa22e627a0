{{- $name := include "quorate.fullname" . }}
{{- $labels := include "quorate.labels" . }}
{{- if .Values.policies.warnings }}
# Warns in `kubectl apply` about settings that are valid but risky.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-warnings
  labels:
    {{- $labels | nindent 4 }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-warnings
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}-warnings
  validationActions: [Warn]
{{- end }}
{{- if .Values.policies.deletionProtection }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-deletion
  labels:
    {{- $labels | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [DELETE]
        resources: [kvclusters, kvkeyspaces]
  validations:
    - expression: >-
        has(oldObject.metadata.annotations)
        && 'quorate.dev/allow-deletion' in oldObject.metadata.annotations
        && oldObject.metadata.annotations['quorate.dev/allow-deletion'] == 'true'
      messageExpression: >-
        "this " + oldObject.kind + " is protected: run `kubectl -n " + request.namespace + " annotate "
        + (oldObject.kind == "KvCluster" ? "kvc " : "kvk ") + oldObject.metadata.name
        + " quorate.dev/allow-deletion=true` first"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-deletion
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}-deletion
  validationActions: [Deny]
---
# The operator deletes a PVC only where the spec tells it to, so it is exempt.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-pvc-deletion
  labels:
    {{- $labels | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchLabels: {app.kubernetes.io/managed-by: quorate-operator}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [persistentvolumeclaims]
  matchConditions:
    - name: not-the-operator
      expression: >-
        request.userInfo.username !=
        'system:serviceaccount:{{ .Release.Namespace }}:{{ include "quorate.serviceAccountName" . }}'
  validations:
    - expression: oldObject.metadata.?annotations[?'quorate.dev/allow-deletion'].orValue('') == 'true'
      messageExpression: >-
        "this PVC holds the data of a KvCluster: run `kubectl -n " + request.namespace
        + " annotate pvc " + oldObject.metadata.name + " quorate.dev/allow-deletion=true` first"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-pvc-deletion
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}-pvc-deletion
  validationActions: [Deny]
---
# The deletion of a namespace cannot be undone, and it stops the members even if their PVCs stay.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-namespace-deletion
  labels:
    {{- $labels | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: PersistentVolumeClaim}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [namespaces]
  validations:
    - expression: params.metadata.?annotations[?'quorate.dev/allow-deletion'].orValue('') == 'true'
      messageExpression: >-
        "this namespace holds the data of a KvCluster: run `kubectl -n " + params.metadata.namespace
        + " annotate kvc,kvk,pvc --all quorate.dev/allow-deletion=true` first"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-namespace-deletion
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}-namespace-deletion
  validationActions: [Deny]
  # The policy is evaluated for each such PVC in the namespace that is being deleted.
  paramRef:
    selector:
      matchLabels: {app.kubernetes.io/managed-by: quorate-operator}
    parameterNotFoundAction: Allow
{{- end }}
{{- if dig "keyspaceProtection" true .Values.policies }}
---
# Kubernetes would remove the members at once, although the operator keeps them for their tenants.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-foreground-deletion
  labels:
    {{- $labels | nindent 4 }}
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
  name: {{ $name }}-foreground-deletion
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}-foreground-deletion
  validationActions: [Deny]
{{- end }}
