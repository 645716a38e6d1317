{{- $component := list . "node" }}
{{- $plugin := print .Values.kubeletDir "/plugins/" .Values.driverName }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "endisk.metadata" $component | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "endisk.selector" $component | nindent 6 }}
  # Sessions and mounts belong to the host, so volumes keep working while this pod is replaced.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: { maxUnavailable: 1, maxSurge: 0 }
  template:
    metadata:
      labels:
        {{- include "endisk.podLabels" $component | nindent 8 }}
      annotations:
        {{- include "endisk.podAnnotations" $component | nindent 8 }}
    spec:
      {{- include "endisk.pod" (list . .Values.node) | nindent 6 }}
      automountServiceAccountToken: false
      # It runs the host's iscsiadm and multipath, in the host's namespaces.
      hostPID: true
      hostNetwork: true
      containers:
        - name: node
          {{- include "endisk.image" . | nindent 10 }}
          args:
            - csi
            - node
            - {{ print "--endpoint=unix://" $plugin "/csi.sock" | quote }}
            - {{ print "--state=" $plugin "/state" | quote }}
            - {{ print "--kubelet-dir=" .Values.kubeletDir | quote }}
            {{- if .Values.bricks.enabled }}
            - --api-file=/etc/endisk/api
            {{- end }}
            - --driver-name={{ .Values.driverName }}
            - --node-name=$(NODE_NAME)
            {{- /* YAML reads a bare off as false. */}}
            - --trim-every={{ .Values.node.trimEvery | default "off" }}
            - {{ print "--program-path=" (join ":" .Values.node.programPath) | quote }}
            - {{ print "--multipath-dir=" .Values.node.multipathDir | quote }}
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
          resources: {{ toJson .Values.node.resources }}
          securityContext: { privileged: true }
          volumeMounts:
            - name: kubelet
              mountPath: {{ quote .Values.kubeletDir }}
              mountPropagation: Bidirectional
            - { name: dev, mountPath: /dev }
            - { name: sys, mountPath: /sys }
            {{- if .Values.bricks.enabled }}
            - { name: bricks, mountPath: /etc/endisk, readOnly: true }
            {{- end }}
      volumes:
        - name: kubelet
          hostPath: { path: {{ quote .Values.kubeletDir }}, type: Directory }
        - name: dev
          hostPath: { path: /dev, type: Directory }
        - name: sys
          hostPath: { path: /sys, type: Directory }
        {{- if .Values.bricks.enabled }}
        # The bricks make it, and keep their addresses in it.
        - name: bricks
          configMap: { name: {{ .Release.Name }}-bricks, optional: true }
        {{- end }}
