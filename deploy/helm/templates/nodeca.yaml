{{- if ne (include "chronik.step" .) "0" -}}
{{- $name := include "chronik.name" . -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-nodes-root
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-nodes-ca
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-nodes-ca
  issuerRef: {name: {{ $name }}-nodes-root, kind: Issuer}
  isCA: true
  commonName: {{ $name }}-nodes-ca
  subject:
    organizationalUnits: [{{ quote .Release.Namespace }}]
  duration: 87600h
  # Pods see a renewal at different times. With the same key they accept each other meanwhile.
  privateKey: {rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-nodes-ca
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  ca: {secretName: {{ $name }}-nodes-ca}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-nodes-tls
  issuerRef: {name: {{ $name }}-nodes-ca, kind: Issuer}
  commonName: {{ $name }}
  subject:
    organizationalUnits: [{{ quote .Release.Namespace }}]
  dnsNames: ["*.{{ include "chronik.domain" . }}"]
  # A node is also the client of the others.
  usages: [digital signature, key encipherment, server auth, client auth]
{{- end }}
