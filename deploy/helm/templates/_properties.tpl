{{/* Nothing here may depend on `replicas`: a scale would restart all pods. */}}

{{/* The keys that `config` can not change, as YAML. */}}
{{- define "chronik.fixedKeys" -}}
{{- $nodes := ternary "SSL" "PLAINTEXT" (not (empty .Values.tls.secretName)) -}}
{{- $clients := ternary "SASL_SSL" $nodes (not (empty .Values.auth.secretName)) -}}
{{- $external := .Values.external.type -}}
process.roles: broker,controller
log.dirs: /var/lib/kafka/data/node
# Empty volumes must not found a second cluster while any other has data. So the list has all pods, and founding needs them all.
controller.quorum.voters: ${env:ALL_PODS}
formation.timeout.ms: -1
# The kubelet would start a removed node again and again.
chronik.removed.exit.enable: false
listeners: CLIENTS://:9092,BROKER://:9291,CONTROLLER://:5001{{ if $external }},EXTERNAL://:9094{{ end }}
advertised.listeners: CLIENTS://${env:POD_HOST}:9092,BROKER://${env:POD_HOST}:9291,CONTROLLER://${env:POD_HOST}:5001
  {{- if $external }},EXTERNAL://${env:EXTERNAL_ADDRESS}{{ end }}
listener.security.protocol.map: CLIENTS:{{ $clients }},BROKER:{{ $nodes }},CONTROLLER:{{ $nodes }},METRICS:{{ $nodes }}
  {{- if $external }},EXTERNAL:{{ $clients }}{{ end }}
inter.broker.listener.name: BROKER
controller.listener.names: CONTROLLER
metrics.listener: ":9990"
config.providers: env,dir,file
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.dir.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.file.class: org.apache.kafka.common.config.provider.FileConfigProvider
{{- if .Values.tls.secretName }}
ssl.keystore.key: ${dir:/etc/chronik/tls:tls.key}
ssl.keystore.certificate.chain: ${dir:/etc/chronik/tls:tls.crt}
ssl.truststore.location: /etc/chronik/tls/ca.crt
# The kubelet has no certificate.
listener.name.metrics.ssl.client.auth: {{ ternary "none" "requested" (empty .Values.auth.clientCaSecretName) }}
{{- end }}
{{- if (.Values.external.tls).secretName }}
listener.name.external.ssl.keystore.key: ${dir:/etc/chronik/external-tls:tls.key}
listener.name.external.ssl.keystore.certificate.chain: ${dir:/etc/chronik/external-tls:tls.crt}
# A public CA chooses the subject, and may choose another at a renewal.
listener.name.external.ssl.allow.dn.changes: true
{{- end }}
{{- if .Values.auth.clientCaSecretName }}
{{ include "chronik.clientCertificateKeys" . }}
{{- end }}
{{- if (.Values.rack).enabled }}
broker.rack: ${env:POD_RACK}
{{- end }}
{{- if ne (include "chronik.step" .) "0" }}
{{- range list "broker" "controller" }}
listener.name.{{ . }}.ssl.keystore.key: ${dir:{{ include "chronik.nodeKeys" $ }}:tls.key}
listener.name.{{ . }}.ssl.keystore.certificate.chain: ${dir:{{ include "chronik.nodeKeys" $ }}:tls.crt}
listener.name.{{ . }}.ssl.truststore.location: ""
listener.name.{{ . }}.ssl.truststore.certificates:
  {{- range $file, $_ := include "chronik.nodeTrust" $ | fromYaml }} ${dir:/etc/chronik/node-trust:{{ $file }}}{{ end }}
{{- end }}
{{- end }}
{{- if include "chronik.hasAuth" . }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: {{ printf "User:%s" (join ";User:" (concat (include "chronik.subjects" . | splitList ";") .Values.auth.superUsers)) | quote }}
{{- end }}
{{- end -}}

{{/*
The nodes are super users, and the CA of the clients may sign any subject. So where that CA is trusted, the subject of a node gets
another name. The mapping rules of `config` apply only there, because they would rename the nodes too.
*/}}
{{- define "chronik.clientCertificateKeys" -}}
{{- $nodes := include "chronik.subjects" . | regexQuoteMeta | replace "/" "\\/" | replace ";" "|" -}}
{{- $rules := get (include "chronik.config" . | fromJson) "ssl.principal.mapping.rules" | default "DEFAULT" -}}
{{- range list "clients" "metrics" (and .Values.external.type "external") | compact }}
{{- if ne . "metrics" }}
listener.name.{{ . }}.ssl.client.auth: required
{{- end }}
listener.name.{{ . }}.ssl.truststore.location: /etc/chronik/client-ca/ca.crt
listener.name.{{ . }}.ssl.principal.mapping.rules: {{ printf "RULE:^(%s)$/not-a-node/,%s" $nodes $rules | quote }}
{{- end }}
listener.name.broker.ssl.principal.mapping.rules: DEFAULT
listener.name.controller.ssl.principal.mapping.rules: DEFAULT
{{- end -}}

{{/* The keys that it can change. */}}
{{- define "chronik.defaultKeys" -}}
# A sidecar makes every caller local.
console.localhost.trust.enable: false
console.hosts: {{ include "chronik.name" . }},{{ include "chronik.name" . }}.{{ .Release.Namespace }},{{ include "chronik.name" . }}.{{ .Release.Namespace }}.svc,{{ include "chronik.bootstrap" . }}
{{- if .Values.tls.secretName }}
# After a scale, the certificate may lack the names of the nodes that have gone.
ssl.allow.san.changes: true
{{- end }}
{{- if .Values.auth.secretName }}
sasl.enabled.mechanisms: SCRAM-SHA-512,SCRAM-SHA-256
{{- end }}
{{- end -}}

{{/*
Puts the keys of a map into a flat one, as strings, from (list FLAT PREFIX MAP). `--set config.num.partitions=6` makes maps
within maps. These come last, so that they win over the same key with dots.
*/}}
{{- define "chronik.flatten" -}}
{{- $flat := index . 0 -}}
{{- $prefix := index . 1 -}}
{{- range $key, $value := index . 2 -}}
  {{- if kindIs "slice" $value -}}
    {{- $_ := set $flat (print $prefix $key) (join "," $value) -}}
  {{- else if kindIs "float64" $value -}}
    {{- /* YAML's numbers are floats, which would be printed as 1e+06. */ -}}
    {{- if gt $value 9e15 -}}
      {{- fail (printf "config: %s%s is too large for a number of YAML: put it in quotes" $prefix $key) -}}
    {{- end -}}
    {{- $_ := set $flat (print $prefix $key) (toJson $value) -}}
  {{- else if not (or (kindIs "map" $value) (kindIs "invalid" $value)) -}}
    {{- $_ := set $flat (print $prefix $key) (toString $value) -}}
  {{- end -}}
{{- end -}}
{{- range $key, $value := index . 2 -}}
  {{- if kindIs "map" $value -}}
    {{- include "chronik.flatten" (list $flat (print $prefix $key ".") $value) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* `config`, flat, as JSON. */}}
{{- define "chronik.config" -}}
{{- $flat := dict -}}
{{- include "chronik.flatten" (list $flat "" (.Values.config | default dict)) -}}
{{- toJson $flat -}}
{{- end -}}

{{/* The numbers of the ports for HTTP that `config` opens, by name, as YAML. */}}
{{- define "chronik.httpPorts" -}}
{{- $config := include "chronik.config" . | fromJson -}}
{{- range $name := list "registry" "rest" "search" -}}
{{- with get $config (print $name ".listener") }}
{{- if not (regexMatch "^(0\\.0\\.0\\.0|\\[::\\])?:[1-9][0-9]*$" .) }}
  {{- fail (printf "config: %s.listener is %s, which no Service can reach: write a colon and a port in quotes, such as \":8081\"" $name .) }}
{{- end }}
{{ $name }}: {{ splitList ":" . | last }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "chronik.serverProperties" -}}
{{- $keys := include "chronik.defaultKeys" . | fromYaml -}}
{{- $keys = mergeOverwrite $keys (include "chronik.config" . | fromJson) (include "chronik.fixedKeys" . | fromYaml) -}}
{{- range $key, $value := $keys }}
{{ $key }}={{ toString $value | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end -}}
{{- end -}}

{{/* Commands in the pods act as a node, on the listener between nodes. So they need no password. */}}
{{- define "chronik.clientProperties" -}}
{{- if .Values.tls.secretName -}}
security.protocol=SSL
ssl.ca.location=/etc/chronik/{{ ternary "tls/ca.crt" "node-trust" (eq (include "chronik.step" .) "0") }}
ssl.certificate.location={{ include "chronik.nodeKeys" . }}/tls.crt
ssl.key.location={{ include "chronik.nodeKeys" . }}/tls.key
{{- else -}}
security.protocol=PLAINTEXT
{{- end -}}
{{- end -}}
