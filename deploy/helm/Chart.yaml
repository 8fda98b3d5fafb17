apiVersion: v2
name: chronik
description: A Kafka-compatible event log, as a cluster of three or more nodes
type: application
version: 0.5.0
# A node takes its id from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming]
annotations:
  licenses: Apache-2.0
