{{/* Names, labels and the operator's rights, used by all templates. */}}

{{- define "quorate.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* A release called like the chart, or like its beginning, does not repeat itself: `quorate` makes
     `quorate-operator`. */}}
{{- define "quorate.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 63 | trimSuffix "-" -}}
{{- else -}}
{{- $name := include "quorate.name" . -}}
{{- if contains $name .Release.Name -}}
{{- .Release.Name | trunc 63 | trimSuffix "-" -}}
{{- else if hasPrefix .Release.Name $name -}}
{{- $name -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 63 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "quorate.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "quorate.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{/* What never changes for a release: a Deployment's selector is immutable. */}}
{{- define "quorate.selectorLabels" -}}
app.kubernetes.io/name: {{ include "quorate.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{/* Everything but the component. */}}
{{- define "quorate.commonLabels" -}}
app.kubernetes.io/name: {{ include "quorate.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/part-of: quorate
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- end -}}

{{- define "quorate.labels" -}}
{{ include "quorate.commonLabels" . }}
app.kubernetes.io/component: operator
{{- end -}}

{{/* A digest wins over a tag: it names exactly one image. */}}
{{- define "quorate.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}

{{/* What the operator does in a namespace whose clusters it manages. No wildcard, no right to
     run commands in pods, to impersonate or to extend its own rights. Secrets are read
     and written by name and never listed. */}}
{{- define "quorate.rules" -}}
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
{{- end -}}

{{/* Combinations that cannot work are refused when the chart is rendered, not by a pod that fails. */}}
{{- define "quorate.check" -}}
{{- if and (gt (int .Values.replicas) 1) (not .Values.leaderElection.enabled) -}}
{{- fail "replicas above 1 need leaderElection.enabled: true: two operators must never act at once" -}}
{{- end -}}
{{- if and .Values.metrics.serviceMonitor.enabled (not .Values.metrics.service.enabled) -}}
{{- fail "metrics.serviceMonitor.enabled needs metrics.service.enabled: true: a ServiceMonitor scrapes a Service" -}}
{{- end -}}
{{- /* helm would only say that a Deployment's selector is immutable. */ -}}
{{- $name := include "quorate.fullname" . -}}
{{- $there := lookup "apps/v1" "Deployment" .Release.Namespace $name -}}
{{- $release := dig "spec" "selector" "matchLabels" "app.kubernetes.io/instance" .Release.Name $there -}}
{{- if ne $release .Release.Name -}}
{{- fail (printf "Deployment %s is of release %s: use that release name, or delete the Deployment first; KvClusters run on without it" $name $release) -}}
{{- end -}}
{{- end -}}
