{{- $monitor := .Values.podMonitor }}
{{- if $monitor.enabled }}
{{- $most := 0 }}
{{- range include "endisk.groups" . | fromJsonArray }}
  {{- $most = max $most (len .folders) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "endisk.metadata" (list . $monitor.labels "brick") | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "endisk.selector" (list . "brick") | nindent 6 }}
  podMetricsEndpoints:
    {{- range until (int $most) }}
    - port: api-{{ add1 . }}
      interval: {{ $monitor.interval }}
      # The alert rules expect a job whose name begins with endisk.
      relabelings:
        - action: replace
          targetLabel: job
          replacement: endisk/{{ $.Release.Namespace }}/{{ $.Release.Name }}
      {{- with $monitor.tokenSecret }}
      scheme: https
      authorization:
        credentials: { name: {{ quote . }}, key: token }
      tlsConfig:
        ca:
          secret: { name: {{ $.Release.Name }}-credentials, key: ca.crt }
      {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "endisk.metadata" (list . .Values.prometheusRule.labels "alerts") | nindent 2 }}
spec:
  {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
