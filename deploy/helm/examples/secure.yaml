# TLS and users from two Secrets, and a load balancer for each node whose name ExternalDNS publishes.
tls:
  secretName: chronik-tls
auth:
  secretName: chronik-users
  superUsers: [admin]
external:
  type: LoadBalancer
  host: kafka-{id}.example.com
  annotations:
    external-dns.alpha.kubernetes.io/hostname: "{host}"
