{{- if and .Values.rbac.create .Values.rbac.aggregate }}
{{- $name := include "quorate.fullname" . }}
{{- $labels := include "quorate.labels" . }}
# People with the built-in roles of a namespace may do with its clusters and keyspaces what the role says.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view
  labels:
    {{- $labels | nindent 4 }}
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
  name: {{ $name }}-edit
  labels:
    {{- $labels | nindent 4 }}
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
  name: {{ $name }}-admin
  labels:
    {{- $labels | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [kvclusters, kvkeyspaces]
    verbs: [deletecollection]
{{- end }}
