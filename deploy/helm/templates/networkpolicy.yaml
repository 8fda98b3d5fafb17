{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "chronik.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "chronik.nodeSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9291}, {port: 5001}]
      from:
        - podSelector:
            matchLabels: {{- include "chronik.releaseSelector" . | nindent 14 }}
    - ports:
        - port: 9092
        {{- range include "chronik.httpPorts" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: 9990}]
      {{- with .Values.networkPolicy.monitoring }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if .Values.external.type }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}
