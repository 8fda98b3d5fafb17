# Three small nodes on one machine, as with kind or minikube.
storage:
  size: 2Gi
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 512Mi}
# Clients on that machine use its address, with the ports 30094 to 30096.
external:
  type: NodePort
  allowAnonymous: true
