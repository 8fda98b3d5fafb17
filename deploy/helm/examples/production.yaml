# Five nodes on five machines, with cert-manager and the Prometheus operator.
replicas: 5
antiAffinity: required
storage:
  size: 500Gi
  className: fast
resources:
  requests: {cpu: 4, memory: 8Gi}
  limits: {memory: 8Gi}
config:
  num.partitions: 6
  log.retention.ms: 259200000
  auto.create.topics.enable: false
scaling:
  throttle: 100M
tls:
  secretName: chronik-tls
  issuerRef: {name: chronik-ca, kind: Issuer}
auth:
  secretName: chronik-users
  superUsers: [admin]
networkPolicy:
  enabled: true
  monitoring:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
metrics:
  serviceMonitor: {enabled: true, secretName: chronik-prometheus}
  prometheusRule: {enabled: true}
