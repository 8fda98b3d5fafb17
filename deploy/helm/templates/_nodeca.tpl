{{/*
With cert-manager the nodes have a CA of their own, because whoever may ask the issuer for clients can get any subject.
A running release gets there in steps. Pods of neighbouring steps accept each other, and no step changes a Secret that is in use.

  step  a node shows the certificate  and trusts
  0     for clients                   the CA for clients
  1     for clients                   both
  2     of the nodes                  both
  3     of the nodes                  the CA of the nodes
*/}}

{{/* The step of this revision. */}}
{{- define "chronik.step" -}}
{{- $asked := dig "nodeCaStep" "auto" .Values.tls | toString -}}
{{- if not .Values.tls.issuerRef -}}
0
{{- else if ne $asked "auto" -}}
{{ $asked }}
{{- else if .Release.IsUpgrade -}}
{{ include "chronik.runningStep" . | int | add1 | min 3 }}
{{- else -}}
3
{{- end -}}
{{- end -}}

{{/* The lowest step of the StatefulSet and its pods. Empty if Helm sees none. It is looked up once, so that all templates agree. */}}
{{- define "chronik.runningStep" -}}
{{- if not (hasKey .Release "runningStep") -}}
  {{- $name := include "chronik.name" . -}}
  {{- $steps := list -}}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
    {{- $steps = append $steps (dig "spec" "template" "metadata" "annotations" "chronik/node-ca-step" "0" .) -}}
  {{- end -}}
  {{- if .Values.tls.issuerRef -}}
    {{- range (lookup "v1" "Pod" .Release.Namespace "").items -}}
      {{- if eq (dig "spec" "subdomain" "" .) (print $name "-nodes") -}}
        {{- $steps = append $steps (dig "metadata" "annotations" "chronik/node-ca-step" "0" .) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set .Release "runningStep" (sortAlpha $steps | first | default "") -}}
{{- end -}}
{{ .Release.runningStep }}
{{- end -}}

{{/* The subjects that may act as a node, with a semicolon between them. */}}
{{- define "chronik.subjects" -}}
{{- $step := include "chronik.step" . | int -}}
{{- $name := include "chronik.name" . -}}
{{- $subjects := list -}}
{{- if lt $step 3 -}}
  {{- $subjects = append $subjects (.Values.tls.subject | default (printf "CN=%s" $name)) -}}
{{- end -}}
{{- if gt $step 0 -}}
  {{- $subjects = append $subjects (printf "CN=%s,OU=%s" $name .Release.Namespace) -}}
{{- end -}}
{{ concat $subjects (.Values.tls.otherSubjects | default list) | join ";" }}
{{- end -}}

{{/* The folder of the certificate that a node shows to the others. */}}
{{- define "chronik.nodeKeys" -}}
/etc/chronik/{{ ternary "node-tls" "tls" (ge (include "chronik.step" . | int) 2) }}
{{- end -}}

{{/* The Secrets whose CAs a node trusts from step 1 on, by the names of their files in /etc/chronik/node-trust, as YAML. */}}
{{- define "chronik.nodeTrust" -}}
nodes.crt: {{ include "chronik.name" . }}-nodes-tls
{{- if ne (include "chronik.step" .) "3" }}
clients.crt: {{ quote .Values.tls.secretName }}
{{- end }}
{{- end -}}
