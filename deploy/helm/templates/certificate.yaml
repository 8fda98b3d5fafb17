{{- /* The names in a certificate, from (list $ HOSTS): these hosts, and those for clients outside. */ -}}
{{- define "chronik.certifiedNames" -}}
{{- $hosts := last . -}}
{{- $addresses := list -}}
{{- if (first .).Values.external.type -}}
{{- range $id := until (int (first .).Values.replicas) -}}
  {{- $host := include "chronik.externalHost" (list (first $) $id) -}}
  {{- if regexMatch "^[0-9.]+$|:" $host -}}
    {{- $addresses = append $addresses $host -}}
  {{- else -}}
    {{- $hosts = append $hosts $host -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- with $hosts }}
dnsNames: {{- uniq . | toYaml | nindent 2 }}
{{- end }}
{{- with $addresses }}
ipAddresses: {{- uniq . | toYaml | nindent 2 }}
{{- end }}
{{- end -}}

{{- $name := include "chronik.name" . -}}
{{- if .Values.tls.issuerRef -}}
{{- $hosts := list (printf "*.%s" (include "chronik.domain" .)) (include "chronik.bootstrap" .) -}}
{{- $hosts = concat $hosts (list (printf "%s.%s.svc" $name .Release.Namespace) (printf "%s.%s" $name .Release.Namespace) $name) -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  secretName: {{ quote .Values.tls.secretName }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  commonName: {{ $name }}
  {{- /* It keeps the outside names beside external.tls, for the pods that a rollout has not reached. */}}
  {{- include "chronik.certifiedNames" (list . $hosts) | trim | nindent 2 }}
  # Until the nodes have their own certificate, they show this one to each other.
  usages: [digital signature, key encipherment, server auth, client auth]
{{- end }}
{{- with (.Values.external.tls).issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "chronik.labels" $ | nindent 4 }}
spec:
  secretName: {{ quote $.Values.external.tls.secretName }}
  issuerRef: {{- toYaml . | nindent 4 }}
  {{- include "chronik.certifiedNames" (list $ list) | trim | nindent 2 }}
  usages: [digital signature, key encipherment, server auth]
{{- end }}
