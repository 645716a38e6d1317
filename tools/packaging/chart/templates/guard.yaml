{{- if and .Values.bricks.enabled .Values.guard.enabled }}
{{- $component := list . "guard" }}
{{- $tolerations := list }}
{{- range include "endisk.groups" . | fromJsonArray }}
  {{- $tolerations = concat $tolerations .tolerations }}
{{- end }}
{{- range list "not-ready" "unreachable" }}
  {{- $toleration := dict "key" (print "node.kubernetes.io/" .) "operator" "Exists" "effect" "NoExecute" }}
  {{- $tolerations = append $tolerations $toleration }}
{{- end }}
{{- $place := set (pick .Values.bricks "nodeSelector" "priorityClassName") "tolerations" (uniq $tolerations) }}
{{- $hash := list $place (include "endisk.image" .) .Values.image .Values.bricks.ports.api | toJson | sha256sum }}
# The bricks set maxUnavailable. Until they do, the budget allows no eviction.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "endisk.metadata" $component | nindent 2 }}
  annotations:
    endisk.io/allow-one-copy: {{ quote .Values.guard.allowOneCopy }}
    endisk.io/guard-values: {{ quote $hash }}
spec:
  selector:
    matchLabels:
      {{- include "endisk.selector" $component | nindent 6 }}
---
# The bricks set the replicas. A Deployment would replace a guard while it holds a drain.
apiVersion: apps/v1
kind: ReplicaSet
metadata:
  {{- include "endisk.metadata" $component | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "endisk.selector" $component | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "endisk.podLabels" $component | nindent 8 }}
      annotations:
        {{- include "endisk.podAnnotations" $component | nindent 8 }}
        endisk.io/guard-values: {{ quote $hash }}
        # A node with bricks is not idle, however few pods it has.
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    spec:
      {{- include "endisk.pod" (list . $place) | nindent 6 }}
      automountServiceAccountToken: false
      hostNetwork: true
      terminationGracePeriodSeconds: 0
      affinity:
        {{- range $kind, $other := dict "podAffinity" "brick" "podAntiAffinity" "guard" }}
        {{ $kind }}:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "endisk.selector" (list $ $other) | nindent 18 }}
        {{- end }}
      {{- include "endisk.nobody" . | nindent 6 }}
      containers:
        - name: guard
          {{- include "endisk.image" . | nindent 10 }}
          command: [tini, --, sleep, infinity]
          # The node's first brick answers. The delay lets the bricks count a new node first.
          readinessProbe:
            httpGet: { path: /ready, port: {{ .Values.bricks.ports.api }} }
            initialDelaySeconds: 10
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1
          resources:
            requests: { cpu: 1m, memory: 4Mi }
          {{- include "endisk.unprivileged" . | nindent 10 }}
{{- end }}
