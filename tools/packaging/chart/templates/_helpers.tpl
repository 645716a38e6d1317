{{/* The labels that select the pods of a component. Takes (list . COMPONENT). */}}
{{- define "endisk.selector" -}}
app.kubernetes.io/name: endisk
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* All labels of an object. Takes (list . COMPONENT), or (list . FURTHER-LABELS COMPONENT). */}}
{{- define "endisk.labels" -}}
{{- $further := eq (len .) 3 | ternary (index . 1) dict | default dict }}
{{- merge (include "endisk.selector" . | fromYaml) $further (first .).Values.commonLabels | toYaml }}
{{- end }}

{{/* Name, namespace and labels of a component's objects. Takes what endisk.labels takes. */}}
{{- define "endisk.metadata" -}}
name: {{ (first .).Release.Name }}-{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "endisk.labels" . | nindent 2 }}
{{- end }}

{{/* These two take (list . COMPONENT). */}}
{{- define "endisk.podLabels" -}}
{{- include "endisk.labels" (list (first .) (first .).Values.podLabels (last .)) }}
{{- end }}

{{- define "endisk.podAnnotations" -}}
{{- $container := eq (last .) "brick" | ternary "brick-1" (last .) }}
{{- $own := dict "kubectl.kubernetes.io/default-container" $container }}
{{- merge $own (first .).Values.podAnnotations | toYaml }}
{{- end }}

{{/* The groups of nodes with bricks as a JSON list, each with all its values. */}}
{{- define "endisk.groups" -}}
{{- $bricks := .Values.bricks }}
{{- $groups := list }}
{{- $default := empty $bricks.folders | ternary list (list (dict "name" "default")) }}
{{- range $own := concat $default $bricks.groups }}
  {{- $group := pick $bricks "folders" "capacity" "memory" "resources" "tolerations" "nodeSelector" "priorityClassName" }}
  {{- $witness := dict "folders" (list (print $bricks.stateDir "-witness")) "capacity" "256MiB" "memory" "" }}
  {{- range list (empty $own.witness | ternary dict $witness) $own }}
    {{- range $key, $value := . }}{{ $_ := set $group $key $value }}{{ end }}
  {{- end }}
  {{- $groups = append $groups $group }}
{{- end }}
{{- toJson $groups }}
{{- end }}

{{/* What all pods share. Takes (list . THE-COMPONENT'S-VALUES). */}}
{{- define "endisk.pod" -}}
enableServiceLinks: false
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") ((last .).nodeSelector | default dict) | toJson }}
tolerations: {{ toJson (last .).tolerations }}
priorityClassName: {{ (last .).priorityClassName | quote }}
{{- with (first .).Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "endisk.image" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "endisk.unprivileged" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "endisk.nobody" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  runAsGroup: 65534
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{/* A ClusterRole up to its rules, after its binding. Takes (list . COMPONENT). */}}
{{- define "endisk.clusterRole" -}}
{{- $release := (first .).Release }}
{{- $name := print $release.Namespace "-" $release.Name "-" (last .) -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "endisk.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $release.Name }}-{{ last . }}
    namespace: {{ $release.Namespace | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "endisk.labels" . | nindent 4 }}
{{- end }}

{{/* A service account, and its binding to the Role of the same name. Takes (list . COMPONENT). */}}
{{- define "endisk.account" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "endisk.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "endisk.metadata" . | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ (first .).Release.Name }}-{{ last . }}
subjects:
  - kind: ServiceAccount
    name: {{ (first .).Release.Name }}-{{ last . }}
    namespace: {{ (first .).Release.Namespace | quote }}
{{- end }}

{{/* Not empty if a value of auto, true or false means "on". Takes (list . VALUE NEEDED-API). */}}
{{- define "endisk.isOn" -}}
{{- $value := index . 1 | toString }}
{{- $hasApi := (first .).Capabilities.APIVersions.Has (last .) }}
{{- if or (eq $value "true") (and (eq $value "auto") $hasApi) }}true{{ end }}
{{- end }}

{{/* Not empty if snapshots are on. A snapshotter without its CRDs would never become ready. */}}
{{- define "endisk.snapshots" -}}
{{- include "endisk.isOn" (list . .Values.sidecars.snapshotter.enabled "snapshot.storage.k8s.io/v1") }}
{{- end }}

{{- define "endisk.groupSnapshots" -}}
{{- with and (include "endisk.snapshots" .) .Values.sidecars.snapshotter }}
  {{- include "endisk.isOn" (list $ .groups .groupApiVersion) }}
{{- end }}
{{- end }}
