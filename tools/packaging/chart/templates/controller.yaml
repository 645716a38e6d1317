{{- $component := list . "controller" }}
{{- $sidecars := .Values.sidecars }}
{{- $args := dict
  "provisioner" (list "--extra-create-metadata" "--default-fstype=ext4")
  "attacher" (list "--default-fstype=ext4")
  "resizer" (list "--handle-volume-inuse-error=false") }}
{{- if include "endisk.groupSnapshots" . }}
  {{- $_ := set $args "snapshotter" (list "--feature-gates=CSIVolumeGroupSnapshot=true") }}
{{- else if include "endisk.snapshots" . }}
  {{- $_ := set $args "snapshotter" list }}
{{- end }}
{{- if $sidecars.healthMonitor.enabled }}
  {{- $_ := set $args "healthMonitor" list }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "endisk.metadata" $component | nindent 2 }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels:
      {{- include "endisk.selector" $component | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "endisk.podLabels" $component | nindent 8 }}
      annotations:
        {{- include "endisk.podAnnotations" $component | nindent 8 }}
    spec:
      {{- include "endisk.pod" (list . .Values.controller) | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-controller
      hostNetwork: {{ .Values.controller.hostNetwork }}
      # Storage must not depend on the cluster's DNS, which may itself need volumes.
      dnsPolicy: Default
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "endisk.selector" $component | nindent 20 }}
      {{- include "endisk.nobody" . | nindent 6 }}
      containers:
        - name: controller
          {{- include "endisk.image" . | nindent 10 }}
          args:
            - csi
            - controller
            - --endpoint=unix:///csi/csi.sock
            - --driver-name={{ .Values.driverName }}
            - --credentials=/etc/endisk
            {{- with .Values.cluster.api }}
            - {{ print "--api=" . | quote }}
            {{- end }}
            {{- if .Values.failover.enabled }}
            - --failover-after={{ .Values.failover.after }}
            {{- end }}
          resources: {{ toJson .Values.controller.resources }}
          {{- include "endisk.unprivileged" . | nindent 10 }}
          volumeMounts:
            - { name: socket, mountPath: /csi }
            - { name: credentials, mountPath: /etc/endisk, readOnly: true }
        {{- range $name, $own := $args }}
        - name: {{ kebabcase $name }}
          image: {{ (get $sidecars $name).image | quote }}
          imagePullPolicy: IfNotPresent
          args:
            - --csi-address=/csi/csi.sock
            - --timeout={{ $sidecars.timeout }}
            - --leader-election
            {{- if has $name (list "provisioner" "attacher") }}
            # With the default of 5 calls a second, a hundred claims would take minutes.
            - --kube-api-qps=50
            - --kube-api-burst=100
            {{- end }}
            {{- range concat $own (get $sidecars $name).extraArgs }}
            - {{ quote . }}
            {{- end }}
          resources: {{ toJson $sidecars.resources }}
          {{- include "endisk.unprivileged" $ | nindent 10 }}
          volumeMounts:
            - { name: socket, mountPath: /csi }
        {{- end }}
      volumes:
        - name: socket
          emptyDir: {}
        # The pod starts once these keys exist. The kubelet passes later changes on.
        - name: credentials
          secret:
            secretName: {{ .Values.cluster.secretName | default (print .Release.Name "-credentials") | quote }}
            items:
              - { key: token, path: token }
              - { key: ca.crt, path: ca.crt }
              {{- if not .Values.cluster.api }}
              - { key: api, path: api }
              {{- end }}
