{{/* Refuses values that can not work. values.schema.json has checked their names and types. */}}
{{- define "chronik.checks" -}}
{{- include "chronik.checkNodes" . -}}
{{- include "chronik.checkConfig" . -}}
{{- include "chronik.checkSecurity" . -}}
{{- include "chronik.checkExternal" . -}}
{{- include "chronik.checkExternalTls" . -}}
{{- include "chronik.checkChange" . -}}
{{- include "chronik.checkStep" . -}}
{{- include "chronik.checkTag" . -}}
{{- end -}}

{{/*
A number from a file is a float, and its spelling is lost: 0123456 has become 42798. A date passes, which no such change is likely
to give. So does a tag that is deployed, because --reuse-values makes a float of a number that came from --set.
*/}}
{{- define "chronik.checkTag" -}}
{{- if kindIs "float64" .Values.image.tag -}}
  {{- $tag := toJson .Values.image.tag -}}
  {{- $name := include "chronik.name" . -}}
  {{- $isMeant := regexMatch "^20[2-9][0-9](0[1-9]|1[0-2])(0[1-9]|[12][0-9]|3[01])[0-9]{0,6}$" $tag -}}
  {{- $wanted := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" "containers" list -}}
  {{- /* After a failed rollout, only the pods have the tag of the last good release. */ -}}
  {{- $running := lookup "v1" "Pod" .Release.Namespace (print $name "-0") | dig "spec" "containers" list -}}
  {{- range concat $wanted $running -}}
    {{- $isMeant = or $isMeant (splitList "@" .image | first | hasSuffix (print ":" $tag)) -}}
  {{- end -}}
  {{- if not $isMeant -}}
    {{- fail (printf "image.tag was read as the number %s, which may not be what you wrote: put it in quotes, or use --set-string" $tag) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "chronik.checkNodes" -}}
{{- $name := include "chronik.name" . -}}
{{- with .Values -}}
{{- if not .image.repository -}}
  {{- fail "image.repository is missing: build deploy/image/Dockerfile, push it to your registry, and set image.repository and image.tag" -}}
{{- else if regexMatch "[:@][^/]*$" .image.repository -}}
  {{- fail "image.repository has a tag or a digest: move it to image.tag or image.digest" -}}
{{- else if not (or .image.tag .image.digest (kindIs "float64" .image.tag)) -}}
  {{- fail "image.tag is missing: set it to the tag that you pushed, or set image.digest" -}}
{{- else if not (regexMatch "^[a-z]([-a-z0-9]{0,49}[a-z0-9])?$" $name) -}}
  {{- fail (printf "%s can not name Services and pods: set fullnameOverride to a letter and up to 50 lower-case letters, digits and dashes" $name) -}}
{{- else if or (lt (int .replicas) 3) (gt (int .replicas) 64) -}}
  {{- fail (printf "replicas is %d: set it to a number from 3 to 64. To stop all nodes, run helm uninstall, which keeps the volumes" (int .replicas)) -}}
{{- else if lt (include "chronik.bytes" .storage.size | int64) 1000000000 -}}
  {{- fail (printf "storage.size is %v: set it to 1Gi or more" .storage.size) -}}
{{- else if lt (int .terminationGracePeriodSeconds) 90 -}}
  {{- fail "terminationGracePeriodSeconds leaves a node no time to wait for the restart lock and to stop: set it to 90 or more" -}}
{{- else if and .metrics.prometheusRule.enabled (not .metrics.serviceMonitor.enabled) -}}
  {{- fail "metrics.prometheusRule needs the job of the ServiceMonitor: set metrics.serviceMonitor.enabled=true" -}}
{{- else if and .metrics.serviceMonitor.enabled (or .auth.secretName .auth.clientCaSecretName) (not .metrics.serviceMonitor.secretName) (ne (toString (get .config "metrics.authentication.enable")) "false") -}}
  {{- fail "the metrics name topics and groups, so Prometheus has to authenticate: set metrics.serviceMonitor.secretName, or metrics.authentication.enable to false in config" -}}
{{- end -}}
{{- with dig "limits" "memory" "" (.resources | default dict) -}}
  {{- $request := dig "requests" "memory" 0 $.Values.resources -}}
  {{- if lt (include "chronik.bytes" . | int64) 134217728 -}}
    {{- fail (printf "resources.limits.memory is %v, which is too little for a node under load: set it to 512Mi, or at least to 128Mi" .) -}}
  {{- else if lt (include "chronik.bytes" . | int64) (include "chronik.bytes" $request | int64) -}}
    {{- fail (printf "resources.requests.memory is %v, which is above the limit of %v: set both" $request .) -}}
  {{- end -}}
{{- end -}}
{{- range $key := concat (include "chronik.nodeSelector" $ | fromYaml | keys) (list "app.kubernetes.io/managed-by" "helm.sh/chart") -}}
  {{- if hasKey ($.Values.commonLabels | default dict) $key -}}
    {{- fail (printf "commonLabels has %s, which the chart sets: remove it" $key) -}}
  {{- end -}}
{{- end -}}
{{- range $key, $_ := include "chronik.nodeSelector" $ | fromYaml -}}
  {{- if hasKey $.Values.podLabels $key -}}
    {{- fail (printf "podLabels has %s, by which the chart finds its pods: remove it" $key) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "chronik.checkConfig" -}}
{{- $config := include "chronik.config" . | fromJson -}}
{{- $fixed := concat (include "chronik.fixedKeys" . | fromYaml | keys) (list "node.id" "broker.id" "log.dir" "controller.quorum.bootstrap.servers") -}}
{{- range $key, $value := $config -}}
  {{- if eq $key "super.users" -}}
    {{- fail "config has super.users, which the chart sets: use auth.superUsers" -}}
  {{- else if has $key $fixed -}}
    {{- fail (printf "config has %s, which the chart sets: remove it. The values tls, auth and external change the listeners" $key) -}}
  {{- else if eq $key "authorizer.class.name" -}}
    {{- fail "config has authorizer.class.name, which would lock the nodes out: set auth.secretName or auth.clientCaSecretName, which turn on ACLs" -}}
  {{- else if not (regexMatch "^[-._a-zA-Z0-9]+$" $key) -}}
    {{- fail (printf "config has the key %q: write a key of server.properties, a colon and its value" $key) -}}
  {{- else if regexMatch "[^[:ascii:]]" $value -}}
    {{- fail (printf "config: %s has a character beyond ASCII: pass the value in extraEnv, and write ${env:NAME} here" $key) -}}
  {{- end -}}
{{- end -}}
{{- $factor := get $config "default.replication.factor" | default 3 | int -}}
{{- $inSync := get $config "min.insync.replicas" | default 2 | int -}}
{{- if gt $factor (int .Values.replicas) -}}
  {{- fail (printf "config: default.replication.factor is %d with %d nodes: lower it, or raise replicas" $factor (int .Values.replicas)) -}}
{{- else if ge $inSync $factor -}}
  {{- fail (printf "config: with min.insync.replicas %d and default.replication.factor %d no node can be spared for a restart: set the factor above the minimum" $inSync $factor) -}}
{{- end -}}
{{- end -}}

{{- define "chronik.checkSecurity" -}}
{{- with .Values -}}
{{- if and (or .tls.issuerRef .tls.subject) (not .tls.secretName) -}}
  {{- fail "tls.secretName is missing: name the Secret that has the certificate, or that cert-manager is to write" -}}
{{- else if and .tls.issuerRef (not .tls.issuerRef.name) -}}
  {{- fail "tls.issuerRef.name is missing: name an issuer of cert-manager" -}}
{{- else if and .tls.issuerRef .tls.subject -}}
  {{- fail "tls.subject has no effect on the certificate that the chart asks for: remove it, or tls.issuerRef" -}}
{{- else if and (int .tls.nodeCaStep) (not .tls.issuerRef) -}}
  {{- fail "tls.nodeCaStep needs cert-manager: remove it, or set tls.issuerRef" -}}
{{- else if and .auth.secretName .auth.clientCaSecretName -}}
  {{- fail "auth has both secretName and clientCaSecretName: choose passwords or client certificates" -}}
{{- else if and (include "chronik.hasAuth" $) (not .tls.secretName) -}}
  {{- fail "auth needs TLS, because the nodes know each other by their certificate: set tls.secretName" -}}
{{- else if and .auth.superUsers (not (include "chronik.hasAuth" $)) -}}
  {{- fail "auth.superUsers has no effect without authentication: set auth.secretName or auth.clientCaSecretName" -}}
{{- end -}}
{{- range .auth.superUsers -}}
  {{- if regexMatch "^$|^User:|;|[^ -~]" . -}}
    {{- fail (printf "auth.superUsers has %q: write one name or subject in ASCII, without User: or a semicolon" .) -}}
  {{- else if and (contains "=" .) (not $.Values.auth.clientCaSecretName) -}}
    {{- fail (printf "auth.superUsers has the subject %s, but clients show no certificate: set auth.clientCaSecretName" .) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "chronik.checkExternal" -}}
{{- $replicas := int .Values.replicas -}}
{{- with .Values.external -}}
{{- $isNamed := or .host .hosts -}}
{{- if not .type -}}
  {{- if $isNamed -}}
    {{- fail "external.type is missing: set it to LoadBalancer or NodePort" -}}
  {{- end -}}
{{- else if not (or (include "chronik.hasAuth" $) .allowAnonymous) -}}
  {{- fail "external would let everybody read and delete all topics: set auth.secretName, or external.allowAnonymous=true" -}}
{{- else if and (eq .type "NodePort") (gt (add .firstNodePort $replicas) 65536) -}}
  {{- fail "external.firstNodePort leaves no port for the last node: lower it" -}}
{{- else if and .host .hosts -}}
  {{- fail "external has both host and hosts: remove one" -}}
{{- else if and .hosts (lt (len .hosts) $replicas) -}}
  {{- fail (printf "external.hosts has %d entries for %d nodes: add one for each node" (len .hosts) $replicas) -}}
{{- else if and (not $isNamed) (or (eq .type "LoadBalancer") $.Values.tls.secretName) -}}
  {{- fail "external.host is missing: set it to the name under which clients reach a node, such as kafka-{id}.example.com" -}}
{{- else -}}
  {{- $seen := dict -}}
  {{- range $id := until $replicas -}}
    {{- $host := include "chronik.externalHost" (list $ $id) -}}
    {{- $address := include "chronik.externalAddress" (list $ $id) -}}
    {{- if and $isNamed (not (regexMatch "^([-.a-zA-Z0-9]+|[0-9a-fA-F]*(:[0-9a-fA-F]*){2,7})$" $host)) -}}
      {{- fail (printf "external: %q is no host: write a name or an IP address, without a port" $host) -}}
    {{- else if hasKey $seen $address -}}
      {{- fail (printf "external: two nodes would have the address %s: put {id} into external.host, or list different external.hosts" $address) -}}
    {{- end -}}
    {{- $_ := set $seen $address true -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "chronik.checkExternalTls" -}}
{{- with .Values.external.tls -}}
{{- if and .issuerRef (not (and .issuerRef.name .secretName)) -}}
  {{- fail "external.tls.issuerRef needs the name of an issuer, and external.tls.secretName for cert-manager to write" -}}
{{- else if and .secretName (not (and $.Values.external.type $.Values.tls.secretName)) -}}
  {{- fail "external.tls needs a listener for clients outside, and TLS inside: set external.type and tls.secretName" -}}
{{- else if and .secretName (eq .secretName $.Values.tls.secretName) -}}
  {{- fail "external.tls.secretName is the same as tls.secretName: name another Secret, or remove it" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* What a running cluster can not change. `helm template` does not see that cluster. */}}
{{- define "chronik.checkChange" -}}
{{- $name := include "chronik.name" . -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
  {{- $labels := .metadata.labels | default dict -}}
  {{- $isOwn := and (eq (get $labels "app.kubernetes.io/name") "chronik") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) -}}
  {{- if and $isOwn (ne .metadata.name $name) -}}
    {{- fail (printf "the name %s would replace the cluster with an empty one on new volumes: set fullnameOverride=%s" $name .metadata.name) -}}
  {{- end -}}
{{- end -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $claim := dig "spec" "volumeClaimTemplates" (list dict) . | first -}}
{{- $size := dig "spec" "resources" "requests" "storage" 0 $claim -}}
{{- $client := dig "spec" "template" "metadata" "annotations" "chronik/client.properties" "" . -}}
{{- if ne (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name -}}
  {{- fail (printf "the StatefulSet %s is not of this release: set fullnameOverride to another name" $name) -}}
{{- else if ne (contains "=SSL" $client) (not (empty $.Values.tls.secretName)) -}}
  {{- fail "nodes with and without TLS can not reach each other: to turn it on or off, run helm uninstall, which keeps the volumes, and install again" -}}
{{- else if ne (include "chronik.bytes" $size) (include "chronik.bytes" $.Values.storage.size) -}}
  {{- fail (printf "a StatefulSet can not change storage.size from %v: enlarge each volume with kubectl edit pvc, run kubectl delete statefulset %s --cascade=orphan, and upgrade again" $size $name) -}}
{{- else if ne (dig "spec" "storageClassName" "" $claim) $.Values.storage.className -}}
  {{- fail (printf "a StatefulSet can not change storage.className: run kubectl delete statefulset %s --cascade=orphan, upgrade again, and replace one volume at a time" $name) -}}
{{- end -}}
{{- range $key := list "labels" "annotations" -}}
  {{- range $label, $value := get $.Values.storage $key | default dict -}}
    {{- if ne (dig "metadata" $key $label "" $claim) $value -}}
      {{- fail (printf "a StatefulSet can not change storage.%s: edit each claim with kubectl, run kubectl delete statefulset %s --cascade=orphan, and upgrade again" $key $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "chronik.checkStep" -}}
{{- $step := include "chronik.step" . | int -}}
{{- with and .Release.IsUpgrade (include "chronik.runningStep" .) -}}
  {{- $next := $step | min (add1 .) | max (sub . 1) -}}
  {{- if ne $step (int $next) -}}
    {{- fail (printf "pods at step %s of the nodes' own CA can not reach those at step %d: upgrade with tls.issuerRef and tls.nodeCaStep=%d first, and wait for the rollout" . $step $next) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
