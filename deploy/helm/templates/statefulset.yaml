{{- $name := include "chronik.name" . -}}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty .Values.tls.secretName)) -}}
{{- $resources := .Values.resources | default dict -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # The first pod is not ready without the others. A rollout still takes one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "chronik.nodeSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "chronik.nodeSelector" . | nindent 8 }}
        {{- with include "chronik.podLabels" . }}{{ nindent 8 . }}{{ end }}
      annotations:
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
        chronik/server.properties: | {{- include "chronik.serverProperties" . | trim | nindent 10 }}
        chronik/client.properties: | {{- include "chronik.clientProperties" . | nindent 10 }}
        {{- with include "chronik.step" . | int }}
        chronik/node-ca-step: {{ quote . }}
        {{- end }}
        {{- if .Values.external.type }}
        # New addresses restart the pods. Those of further nodes are left out, so that a scale does not.
        chronik/external: "{{ range $id := until 3 }}{{ if $id }},{{ end }}{{ include "chronik.externalAddress" (list $ $id) }}{{ end }}"
        {{- end }}
    spec:
      {{- include "chronik.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        {{- $nodes := dict "matchLabels" (include "chronik.nodeSelector" . | fromYaml) }}
        {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $nodes }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $apart | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: {{- dict "weight" 100 "podAffinityTerm" $apart | list | toYaml | nindent 12 }}
          {{- end }}
        {{- end }}
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "chronik.nodeSelector" . | nindent 14 }}
        {{- end }}
      containers:
        - name: chronik
          {{- include "chronik.container" . | nindent 10 }}
          command:
            - bash
            - -c
            - | {{- .Files.Get "files/start" | trim | nindent 14 }}
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - | {{- .Files.Get "files/stop" | trim | nindent 20 }}
          env:
            {{- include "chronik.env" . | nindent 12 }}
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: POD_HOST
              value: {{ $name }}-$(KAFKA_NODE_ID).{{ include "chronik.domain" . }}
            - name: HOST_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            {{- if (.Values.rack).enabled }}
            - name: POD_RACK
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['{{ .Values.rack.label | default "topology.kubernetes.io/zone" }}']
            {{- end }}
            - name: ALL_PODS
              valueFrom:
                configMapKeyRef: {name: {{ $name }}-scale, key: pods}
            # Without a limit this is the memory of the machine.
            - name: MEMORY_LIMIT_MIB
              valueFrom:
                resourceFieldRef: {resource: limits.memory, divisor: 1Mi}
            - name: TURN_SECONDS
              value: {{ sub .Values.terminationGracePeriodSeconds 60 | quote }}
            {{- if and (dig "requests" "cpu" "" $resources) (not (hasKey (include "chronik.config" . | fromJson) "chronik.cores")) }}
            # Rounded up. Without a CPU limit the server would start threads for all cores of the machine.
            - name: CHRONIK_CORES
              valueFrom:
                resourceFieldRef:
                  resource: requests.cpu
                  divisor: "1"
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: broker, containerPort: 9291}
            - {name: controller, containerPort: 5001}
            - {name: metrics, containerPort: 9990}
            {{- if .Values.external.type }}
            - {name: external, containerPort: 9094}
            {{- end }}
          # An hour: to kill a long recovery would only begin it again.
          startupProbe:
            httpGet: {path: /livez, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # A rollout goes on when the node is in its ISRs again. The threshold outlasts the election of a controller.
          readinessProbe:
            httpGet: {path: "/readyz?caught_up", port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 5
          resources: {{- toYaml $resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- include "chronik.mounts" . | nindent 12 }}
            {{- if .Values.external.type }}
            - {name: external, mountPath: /etc/chronik/external, readOnly: true}
            {{- end }}
            {{- if (.Values.external.tls).secretName }}
            - {name: external-tls, mountPath: /etc/chronik/external-tls, readOnly: true}
            {{- end }}
            {{- if .Values.auth.clientCaSecretName }}
            - {name: client-ca, mountPath: /etc/chronik/client-ca, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- include "chronik.volumes" (list . "server.properties" "client.properties") | nindent 8 }}
        {{- if .Values.external.type }}
        - name: external
          configMap:
            name: {{ $name }}-external
        {{- end }}
        {{- with (.Values.external.tls).secretName }}
        - name: external-tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- end }}
        {{- with .Values.auth.clientCaSecretName }}
        - name: client-ca
          secret:
            secretName: {{ quote . }}
            # The Secret may also have the key of the CA.
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  # Nothing deletes a volume: `kubectl scale` and --no-hooks take pods away whose records are nowhere else.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- range $key := list "labels" "annotations" }}
        {{- with get $.Values.storage $key }}{{ dict $key . | toYaml | nindent 8 }}{{ end }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ toJson .Values.storage.size }}
