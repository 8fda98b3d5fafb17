{{- if .Values.tls.issuerRef -}}
{{- $name := include "chronik.name" . -}}
{{- $hosts := list (printf "*.%s" (include "chronik.domain" .)) (include "chronik.bootstrap" .) -}}
{{- $hosts = concat $hosts (list (printf "%s.%s.svc" $name .Release.Namespace) (printf "%s.%s" $name .Release.Namespace) $name) -}}
{{- $addresses := list -}}
{{- if .Values.external.type -}}
{{- range $id := until (int .Values.replicas) -}}
  {{- $host := include "chronik.externalHost" (list $ $id) -}}
  {{- if regexMatch "^[0-9.]+$|:" $host -}}
    {{- $addresses = append $addresses $host -}}
  {{- else -}}
    {{- $hosts = append $hosts $host -}}
  {{- end -}}
{{- end -}}
{{- end -}}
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
  dnsNames: {{- uniq $hosts | toYaml | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{- uniq . | toYaml | nindent 4 }}
  {{- end }}
  # Until the nodes have their own certificate, they show this one to each other.
  usages: [digital signature, key encipherment, server auth, client auth]
{{- end }}
