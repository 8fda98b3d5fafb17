{{- $name := include "chronik.name" . -}}
{{- $job := include "chronik.job" . -}}
{{- if .Values.metrics.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (dict) .Values.metrics.serviceMonitor.labels (include "chronik.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "chronik.nodeSelector" . | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "chronik.bootstrap" $ }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      {{- with .Values.metrics.serviceMonitor.secretName }}
      {{- if $.Values.auth.clientCaSecretName }}
        cert:
          secret: {name: {{ quote . }}, key: tls.crt}
        keySecret: {name: {{ quote . }}, key: tls.key}
      {{- else }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        # A pod keeps its name, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
{{- $rules := .Files.Get "files/alerts.yml" | fromYaml }}
{{- /* Each release alerts on its own cluster only. */}}
{{- range $rules.groups }}
  {{- range .rules }}
    {{- $_ := set . "expr" (printf "(%s) and on (job) up{job=%q}" .expr $job) }}
  {{- end }}
{{- end }}
{{- /* A pod without an address is no target, so `up == 0` does not show it. */}}
{{- $missing := dict "alert" "ChronikPodMissing" "for" "5m" "labels" (dict "severity" "warning") }}
{{- $_ := set $missing "expr" (printf "count by (job) (up{job=%q}) < %d or absent(up{job=%q})" $job (int .Values.replicas) $job) }}
{{- $_ := set $missing "annotations" (dict "summary" (printf "%s lacks a pod" $job) "description" "kubectl describe pod says why it does not start.") }}
{{- $_ := set $rules "groups" (append $rules.groups (dict "name" "chronik-pods" "rules" (list $missing))) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (dict) .Values.metrics.prometheusRule.labels (include "chronik.labels" . | fromYaml) | toYaml | nindent 4 }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
