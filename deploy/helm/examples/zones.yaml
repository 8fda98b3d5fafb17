# Replicas in different zones, client certificates, and a public certificate for clients outside. It needs Kubernetes 1.35.
rack:
  enabled: true
tls:
  secretName: chronik-tls
auth:
  clientCaSecretName: chronik-client-ca
  superUsers: ["CN=ops,O=shop"]
external:
  type: LoadBalancer
  host: kafka-{id}.example.com
  annotations:
    external-dns.alpha.kubernetes.io/hostname: "{host}"
  tls:
    secretName: chronik-public
    issuerRef: {name: letsencrypt, kind: Issuer}
commonLabels: {team: platform}
