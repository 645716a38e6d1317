{{- if .Values.bricks.enabled }}
{{- $component := list . "dashboard" }}
apiVersion: v1
kind: Service
metadata:
  {{- include "endisk.metadata" $component | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "endisk.selector" (list . "brick") | nindent 4 }}
  ports:
    - { name: https, appProtocol: https, port: 443, targetPort: api-1 }
{{- with .Values.ingress }}
{{- if .enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "endisk.metadata" $component | nindent 2 }}
  annotations: {{ toJson .annotations }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote .host }}]
      {{- with .tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ $.Release.Name }}-dashboard, port: { name: https } }
{{- end }}
{{- end }}
{{- end }}
