# docs/operate/kubernetes.md explains the chart. The folder examples has whole files of values.

image:
  # Required. Build deploy/image/Dockerfile, and push it to a registry that your cluster can reach.
  repository: ""
  # A tag or a digest is required. Give each build a tag of its own: only a new one restarts the pods.
  # Write it in quotes, or YAML reads 1.10 as 1.1.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Nodes, from 3 to 64. Change it with Helm only: its hooks move the partitions.
replicas: 3

# Sets broker.rack, so that the replicas of a partition are in different zones.
rack:
  enabled: false
  # A label of the pod. Kubernetes copies this one from the machine, from 1.35 on.
  label: topology.kubernetes.io/zone

# Keys of server.properties. A change restarts the pods one at a time.
config:
  default.replication.factor: 3
  min.insync.replicas: 2
  # These open ports for HTTP, also in the Service and the NetworkPolicy.
  # registry.listener: ":8081"
  # rest.listener: ":8082"
  # search.listener: ":6080"
  # A bucket for tiered storage. Its keys belong into `extraEnv`.
  # chronik.remote.url: s3://records/cluster-1

# One volume for each node. It outlives its pod, a scale and `helm uninstall`.
storage:
  size: 20Gi
  # Empty for the default class.
  className: ""
  # Of each new volume claim.
  labels: {}
  annotations: {}

# The CPU request sets the number of threads, and the memory limit the budget. The page cache uses the rest of the limit.
resources:
  requests:
    cpu: 1
    memory: 1Gi
  limits:
    memory: 1Gi

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It turns on TLS for all ports. A new certificate needs no restart.
  secretName: ""
  # The subject of that certificate, as Java writes it. Empty for CN= and the name of the StatefulSet.
  # It has all permissions, so put the namespace into it, such as CN=chronik,OU=prod.
  subject: ""
  # Further subjects that count as nodes, while you change from one to another.
  otherSubjects: []
  # With an issuer of cert-manager, such as {name: my-ca, kind: Issuer}, the chart asks for that Secret, and gives the nodes a CA of
  # their own. Beware of a ClusterIssuer: every namespace can get a certificate with this cluster's names from it.
  issuerRef: {}
  # A release without that CA (0) gets it in three rollouts. With `auto`, each `helm upgrade` takes the next step.
  # `helm template` and Argo CD see no running release: there, set 1, 2 and 3 in turn.
  nodeCaStep: auto

auth:
  # A Secret whose keys are user names, and whose values are their passwords. It turns on SCRAM and ACLs, and needs TLS.
  secretName: ""
  # In place of it: a Secret with ca.crt. Clients then need a certificate from that CA, whose subject is their user name in ACLs.
  clientCaSecretName: ""
  # Users that need no ACL, such as admin or "CN=ops,O=shop".
  superUsers: []

# The Service from which clients in Kubernetes start.
service:
  annotations: {}

# A listener for clients outside of Kubernetes, with a Service for each node. {id} stands for the id of the node.
external:
  # LoadBalancer or NodePort. Empty for none.
  type: ""
  # The name under which clients reach a node, such as kafka-{id}.example.com. NodePort can do without: it then takes the
  # address of the machine.
  host: ""
  # In place of `host`: a name or an address for each node.
  hosts: []
  # The port of each LoadBalancer.
  port: 9094
  # The NodePort of node 0. The others follow it.
  firstNodePort: 30094
  # Of each Service. {id} and {host} are replaced.
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # Another certificate for this listener, such as one from a public CA. It needs only the outside names.
  tls:
    # A Secret with tls.crt and tls.key.
    secretName: ""
    # With an issuer of cert-manager, the chart asks for that Secret.
    issuerRef: {}
  # Opens this listener although there is no authentication.
  allowAnonymous: false

# These need the Prometheus operator. The metrics are on port 9990 in any case.
metrics:
  serviceMonitor:
    enabled: false
    interval: 30s
    # Where clients authenticate, the Secret of a user with Describe on the cluster. It has the keys `username` and
    # `password`, or `tls.crt` and `tls.key` beside auth.clientCaSecretName.
    secretName: ""
    labels: {}
  # The alert rules, for the job of the ServiceMonitor.
  prometheusRule:
    enabled: false
    labels: {}

# Closes the ports between nodes to all other pods.
networkPolicy:
  enabled: false
  # Who may reach the ports for clients and for metrics, as in `from` of a NetworkPolicy. Empty for everybody.
  clients: []
  monitoring: []

scaling:
  # Bytes per second that a node sends or receives for the moves, such as 50M. Empty for no limit.
  throttle: ""

# How long a pod may take to stop. It waits for the restart lock during all but the last 60 s.
terminationGracePeriodSeconds: 660

podDisruptionBudget:
  enabled: true

# `required` never puts two nodes on one machine. `preferred` does if it has to, as on a laptop.
antiAffinity: preferred
# Replaces the rule of `antiAffinity`.
affinity: {}
# Empty spreads the nodes over zones where that is possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
# No pod talks to the API server, and none gets a token.
serviceAccountName: ""
# Of all objects but the volume claims. A change restarts the pods.
commonLabels: {}
podLabels: {}
podAnnotations: {}
# Such as the keys of a bucket: {name: AWS_SECRET_ACCESS_KEY, valueFrom: {secretKeyRef: {name: bucket, key: secret}}}.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Topics, users, ACLs and quotas. A Job runs `chronik apply` after each install and upgrade: see docs/operate/apply.md.
apply:
  # The file as values, such as {topics: [{name: orders}]}, or as text: --set-file apply.file=shop.yaml. Unset for no Job.
  # file: {}
  # A Secret whose keys are user names, and whose values are their passwords. Empty for auth.secretName.
  passwordsSecretName: ""
  # Such as --prune or --set-passwords.
  options: []

# The Jobs that move partitions and create users.
hooks:
  podAnnotations: {}
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi

# These meet the Pod Security Standard `restricted`. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Names the StatefulSet and its Services. Empty for the name of the release, with -chronik unless it has that word.
fullnameOverride: ""
clusterDomain: cluster.local
