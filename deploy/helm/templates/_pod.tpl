{{/* What the pods of nodes and of hooks have in common. */}}

{{- define "chronik.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $key := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- end -}}

{{- define "chronik.container" -}}
{{- with .Values.image -}}
image: "{{ .repository }}{{ with .tag }}:{{ kindIs "string" . | ternary . (toJson .) }}{{ end }}{{ with .digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* With these, `chronik` needs no options. */}}
{{- define "chronik.env" -}}
- name: CHRONIK_BROKERS
  value: {{ range $id := until 3 }}{{ if $id }},{{ end }}{{ include "chronik.name" $ }}-{{ $id }}.{{ include "chronik.domain" $ }}:9291{{ end }}
- name: CHRONIK_COMMAND_CONFIG
  value: /etc/chronik/config/client.properties
{{- end -}}

{{- define "chronik.mounts" -}}
- {name: config, mountPath: /etc/chronik/config, readOnly: true}
- {name: tmp, mountPath: /tmp}
{{- if .Values.tls.secretName }}
- {name: tls, mountPath: /etc/chronik/tls, readOnly: true}
{{- end }}
{{- if ne (include "chronik.step" .) "0" }}
- {name: node-tls, mountPath: /etc/chronik/node-tls, readOnly: true}
- {name: node-trust, mountPath: /etc/chronik/node-trust, readOnly: true}
{{- end }}
{{- end -}}

{{/*
From (list $ FILE...). The files of settings are annotations of the pod. With a ConfigMap, a mistake that has stopped a
rollout would also reach each other container that restarts.
*/}}
{{- define "chronik.volumes" -}}
- name: config
  downwardAPI:
    items:
      {{- range rest . }}
      - path: {{ . }}
        fieldRef:
          fieldPath: metadata.annotations['chronik/{{ . }}']
      {{- end }}
- {name: tmp, emptyDir: {}}
{{- with (first .).Values.tls.secretName }}
- name: tls
  secret:
    secretName: {{ quote . }}
    defaultMode: 0440
    {{- if and (first $).Values.tls.issuerRef (not (has "server.properties" $)) }}
    # cert-manager writes the Secret of a new name only after the hook before an upgrade.
    optional: true
    {{- end }}
    # With these, the events of the pod name a key that is missing.
    items:
      {{- range list "tls.crt" "tls.key" "ca.crt" }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
{{- end }}
{{- if ne (include "chronik.step" (first .)) "0" }}
{{- $isHook := not (has "server.properties" .) }}
- name: node-tls
  secret:
    secretName: {{ include "chronik.name" (first .) }}-nodes-tls
    defaultMode: 0440
    optional: {{ $isHook }}
- name: node-trust
  projected:
    sources:
      {{- range $file, $secret := include "chronik.nodeTrust" (first .) | fromYaml }}
      - secret:
          name: {{ quote $secret }}
          items: [{key: ca.crt, path: {{ $file }}}]
          optional: {{ $isHook }}
      {{- end }}
{{- end }}
{{- end -}}
