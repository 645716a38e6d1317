{{- if .Values.bricks.enabled }}
{{- $bricks := .Values.bricks }}
{{- $component := list . "brick" }}
{{- $groups := include "endisk.groups" . | fromJsonArray }}
{{- $named := list }}
{{- range $bricks.groups }}{{ $named = append $named .name }}{{ end }}
{{- range $group := $groups }}
{{- $isDefault := eq .name "default" }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $.Release.Name }}-brick{{ if not $isDefault }}-{{ .name }}{{ end }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "endisk.labels" $component | nindent 4 }}
  annotations:
    endisk.io/groups: {{ len $groups | quote }}
spec:
  selector:
    matchLabels:
      {{- include "endisk.selector" $component | nindent 6 }}
      endisk.io/group: {{ quote .name }}
  updateStrategy:
    {{- if not $named }}
    type: RollingUpdate
    rollingUpdate: { maxUnavailable: 1, maxSurge: 0 }
    {{- else }}
    # The bricks replace these pods, so that only one node of all groups is down at a time.
    type: OnDelete
    {{- end }}
  template:
    metadata:
      labels:
        {{- include "endisk.podLabels" $component | nindent 8 }}
        endisk.io/group: {{ quote .name }}
      annotations:
        {{- include "endisk.podAnnotations" $component | nindent 8 }}
    spec:
      {{- include "endisk.pod" (list $ $group) | nindent 6 }}
      {{- if $named }}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - key: {{ quote $bricks.groupLabel }}
                    operator: {{ ternary "NotIn" "In" $isDefault }}
                    values: {{ ternary $named (list .name) $isDefault | toJson }}
      {{- end }}
      serviceAccountName: {{ $.Release.Name }}-brick
      hostNetwork: true
      dnsPolicy: {{ $bricks.dnsPolicy }}
      terminationGracePeriodSeconds: 60
      containers:
        {{- range $at, $folder := $group.folders }}
        - name: brick-{{ add1 $at }}
          {{- include "endisk.image" $ | nindent 10 }}
          args: [brick, --bootstrap, --kubernetes={{ $.Release.Name }}{{ if $group.witness }}, --witness{{ end }}]
          # `endisk report` writes there.
          workingDir: /tmp
          env:
            - name: NODE_ADDRESS
              valueFrom: { fieldRef: { fieldPath: status.hostIP } }
            - name: ENDISK_BRICK_MACHINE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: ENDISK_BRICK_DATA
              value: {{ quote $folder }}
            # IPv6 needs the brackets, and IPv4 may have them.
            - name: ENDISK_BRICK_LISTEN
              value: "[{{ $bricks.subnets.peer | default "$(NODE_ADDRESS)" }}]:{{ add $bricks.ports.peer $at }}"
            - name: ENDISK_BRICK_PORTAL
              value: "[{{ and (not $group.witness) $bricks.subnets.portal | default "$(NODE_ADDRESS)" }}]:{{ add $bricks.ports.portal $at }}"
            - name: ENDISK_BRICK_API
              value: "[$(NODE_ADDRESS)]:{{ add $bricks.ports.api $at }}"
            {{- with $bricks.domainLabel }}
            - name: ENDISK_BRICK_DOMAIN_LABEL
              value: {{ quote . }}
            {{- end }}
            {{- if $.Values.ingress.enabled }}
            - name: ENDISK_BRICK_PUBLIC_URL
              value: https://{{ $.Values.ingress.host }}/
            {{- end }}
            {{- with $group.capacity }}
            - name: ENDISK_BRICK_CAPACITY
              value: {{ quote . }}
            {{- end }}
            {{- with $group.memory }}
            - name: ENDISK_BRICK_MEMORY
              value: {{ quote . }}
            {{- end }}
            {{- if $bricks.masterKeySecret }}
            - name: ENDISK_BRICK_MASTER_KEY_FILE
              value: /etc/endisk/master.key
            {{- end }}
            - name: XDG_CACHE_HOME
              value: /var/lib/endisk/cache
            {{- range $bricks.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            {{- range $name, $first := $bricks.ports }}
            - { name: {{ $name }}-{{ add1 $at }}, containerPort: {{ add $first $at }} }
            {{- end }}
          # An update goes on to the next node once the cluster has recovered. This must not be a
          # readiness probe: /ready fails at all bricks while one is down, and a DaemonSet replaces
          # all pods that are not ready at once. The probe gives up only after two months.
          startupProbe:
            httpGet: { path: /ready, port: api-{{ add1 $at }} }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1000000
          # It asks only whether the process runs. A restart would not bring a quorum back.
          livenessProbe:
            httpGet: { path: /alive, port: api-{{ add1 $at }} }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 20
          resources: {{ toJson $group.resources }}
          securityContext: {{ toJson $bricks.securityContext }}
          volumeMounts:
            - { name: folder-{{ add1 $at }}, mountPath: {{ quote $folder }} }
            - { name: state, mountPath: /var/lib/endisk }
            - { name: tmp, mountPath: /tmp }
            {{- if $bricks.masterKeySecret }}
            - { name: master-key, mountPath: /etc/endisk, readOnly: true }
            {{- end }}
            {{- range $bricks.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- end }}
      volumes:
        {{- range $at, $folder := $group.folders }}
        - name: folder-{{ add1 $at }}
          hostPath: { path: {{ quote $folder }}, type: Directory{{ if $group.witness }}OrCreate{{ end }} }
        {{- end }}
        - name: tmp
          emptyDir: {}
        - name: state
          hostPath: { path: {{ quote $bricks.stateDir }}, type: DirectoryOrCreate }
        {{- with $bricks.masterKeySecret }}
        - name: master-key
          # A brick insists on mode 0600.
          secret: { secretName: {{ quote . }}, defaultMode: 384 }
        {{- end }}
        {{- range $bricks.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- end }}
