{{/* The name of the StatefulSet, with which all other names begin. */}}
{{- define "chronik.name" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-chronik" .Release.Name) (contains "chronik" .Release.Name)) -}}
{{- end -}}

{{/* The host name from which clients start. */}}
{{- define "chronik.bootstrap" -}}
{{ include "chronik.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The domain of the pods' host names. */}}
{{- define "chronik.domain" -}}
{{ include "chronik.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The job in Prometheus. The dashboard and the alert rules take each job that begins with "chronik" for one cluster. */}}
{{- define "chronik.job" -}}
chronik/{{ .Release.Namespace }}/{{ include "chronik.name" . }}
{{- end -}}

{{/* The host name of a node for clients outside, from (list $ ID). Empty for the address of its machine. */}}
{{- define "chronik.externalHost" -}}
{{- $external := (first .).Values.external -}}
{{- if $external.hosts -}}
{{ index $external.hosts (last .) }}
{{- else -}}
{{ replace "{id}" (toString (last .)) $external.host }}
{{- end -}}
{{- end -}}

{{/* The same with its port. */}}
{{- define "chronik.externalAddress" -}}
{{- $external := (first .).Values.external -}}
{{- $host := include "chronik.externalHost" . -}}
{{ ternary (printf "[%s]" $host) $host (contains ":" $host) }}:
{{- ternary (add $external.firstNodePort (last .)) (int $external.port) (eq $external.type "NodePort") -}}
{{- end -}}

{{/* What all pods of the release have, also those of hooks. */}}
{{- define "chronik.releaseSelector" -}}
app.kubernetes.io/name: chronik
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "chronik.nodeSelector" -}}
{{ include "chronik.releaseSelector" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* Not for pods, which a new version of the chart would then restart. */}}
{{- define "chronik.labels" -}}
{{ include "chronik.releaseSelector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The labels that the values add to each pod. Empty without any. */}}
{{- define "chronik.podLabels" -}}
{{- with merge (dict) (.Values.podLabels | default dict) (.Values.commonLabels | default dict) }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* Not empty if clients authenticate, and need ACLs. */}}
{{- define "chronik.hasAuth" -}}
{{- if or .Values.auth.secretName .Values.auth.clientCaSecretName }}true{{ end -}}
{{- end -}}

{{/* A quantity of Kubernetes as a whole number. */}}
{{- define "chronik.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{- $unit := regexFind "[a-zA-Z]+$" (toString .) -}}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit) | int64 -}}
{{- end -}}
