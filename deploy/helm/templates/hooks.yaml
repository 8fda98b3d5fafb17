{{- /* A Job, from (list $ WHEN HOOKS). WHEN is the argument of files/hook. */ -}}
{{- define "chronik.hook" -}}
{{- $when := index . 1 -}}
{{- $hooks := index . 2 -}}
{{- with first . -}}
{{- $name := include "chronik.name" . -}}
{{- $hasUsers := and .Values.auth.secretName (eq $when "after") -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $when }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # Each step may be repeated.
  backoffLimit: 1
  # Helm leaves a Job that has failed or still waits.
  activeDeadlineSeconds: 86400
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
      # As the first process of a container, bash ignores SIGTERM. A hook that Helm has replaced must not go on.
      terminationGracePeriodSeconds: 1
      containers:
        - name: hook
          {{- include "chronik.container" . | nindent 10 }}
          command:
            - bash
            - -c
            - | {{- .Files.Get "files/hook" | trim | nindent 14 }}
            - hook
            - {{ $when }}
          env:
            {{- include "chronik.env" . | nindent 12 }}
            - {name: NAME, value: {{ quote $name }}}
            - {name: REPLICAS, value: {{ quote .Values.replicas }}}
            - {name: THROTTLE, value: {{ quote .Values.scaling.throttle }}}
            - name: DEPLOYED_REPLICAS
              valueFrom:
                configMapKeyRef: {name: {{ $name }}-scale, key: replicas, optional: true}
          resources: {{- toYaml .Values.hooks.resources | nindent 12 }}
          volumeMounts:
            {{- include "chronik.mounts" . | nindent 12 }}
            {{- if $hasUsers }}
            - {name: users, mountPath: /etc/chronik/users, readOnly: true}
            {{- end }}
      volumes:
        {{- include "chronik.volumes" (list . "client.properties") | nindent 8 }}
        {{- if $hasUsers }}
        - name: users
          secret:
            secretName: {{ quote .Values.auth.secretName }}
            defaultMode: 0440
        {{- end }}
{{- end -}}
{{- end -}}

# What changes with a scale. The hook of the next release learns from it whether that one takes pods away.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "chronik.name" . }}-scale
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
data:
  replicas: {{ quote .Values.replicas }}
  pods: {{ range $id := until (int .Values.replicas) }}{{ if $id }},{{ end }}{{ $id }}@{{ include "chronik.name" $ }}-{{ $id }}.{{ include "chronik.domain" $ }}:5001{{ end }}
---
{{ include "chronik.hook" (list . "before" "pre-upgrade,pre-rollback") }}
{{- if or .Values.auth.secretName (gt (int .Values.replicas) 3) }}
---
{{ include "chronik.hook" (list . "after" "post-install,post-upgrade,post-rollback") }}
{{- end }}
