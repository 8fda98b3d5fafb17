{{- /* `--reuse-values` of an older release has no such block. */ -}}
{{- $apply := .Values.apply | default dict -}}
{{- if $apply.file -}}
{{- $name := printf "%s-apply" (include "chronik.name" .) -}}
{{- $passwords := $apply.passwordsSecretName | default .Values.auth.secretName -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
data:
  {{- /* Helm reads numbers as floats, and only JSON prints them without an exponent. */}}
  file.yaml: {{ kindIs "string" $apply.file | ternary $apply.file (toPrettyJson $apply.file) | toJson }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
  annotations:
    # Not after a rollback: an older file may have fewer partitions, or lack topics that are in use.
    helm.sh/hook: post-install,post-upgrade
    # After the Job that adds nodes, so that new topics use them.
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 1
  activeDeadlineSeconds: 3600
  # Its log says what was changed.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "chronik.releaseSelector" . | nindent 8 }}
        app.kubernetes.io/component: hook
        {{- with include "chronik.podLabels" . }}{{ nindent 8 . }}{{ end }}
      annotations:
        {{- with .Values.hooks.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
        chronik/client.properties: | {{- include "chronik.clientProperties" . | nindent 10 }}
    spec:
      {{- include "chronik.pod" . | nindent 6 }}
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - name: apply
          {{- include "chronik.container" . | nindent 10 }}
          command:
            - bash
            - -c
            - |
              until chronik cluster status >/dev/null || [ $SECONDS -ge 600 ]; do sleep 1; done
              # A node that stays away does not stop what needs no new replicas.
              chronik cluster status --healed --wait 60s
              exec chronik apply "$@"
            - apply
            - /etc/chronik/apply/file.yaml
            {{- if $passwords }}
            - --passwords=/etc/chronik/passwords
            {{- end }}
            {{- range $apply.options }}
            - {{ quote . }}
            {{- end }}
          env: {{- include "chronik.env" . | nindent 12 }}
          resources: {{- toYaml .Values.hooks.resources | nindent 12 }}
          volumeMounts:
            {{- include "chronik.mounts" . | nindent 12 }}
            - {name: apply, mountPath: /etc/chronik/apply, readOnly: true}
            {{- if $passwords }}
            - {name: passwords, mountPath: /etc/chronik/passwords, readOnly: true}
            {{- end }}
      volumes:
        {{- include "chronik.volumes" (list . "client.properties") | nindent 8 }}
        - {name: apply, configMap: {name: {{ $name }}}}
        {{- with $passwords }}
        - {name: passwords, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
{{- end }}
