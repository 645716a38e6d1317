{{- if .Values.bricks.enabled }}
{{- $component := list . "brick" }}
{{ include "endisk.account" $component }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "endisk.metadata" $component | nindent 2 }}
rules:
  # The bricks make these three objects, so `helm uninstall` leaves them.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ .Release.Name }}-cluster, {{ .Release.Name }}-credentials]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ .Release.Name }}-bricks]
    verbs: [get, create, patch]
  # No cluster is created before all pods have found their folders empty.
  - apiGroups: [apps]
    resources: [daemonsets]
    verbs: [list]
  # The leader deletes guards, and the outdated pods of groups.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, delete]
  - apiGroups: [apps, policy]
    resources: [replicasets/scale, poddisruptionbudgets]
    resourceNames: [{{ .Release.Name }}-guard]
    verbs: [get, patch]
---
{{ include "endisk.clusterRole" $component }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
{{- end }}
