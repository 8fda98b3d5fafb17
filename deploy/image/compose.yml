# Three nodes: docker compose -f deploy/image/compose.yml up --build
# Clients on this machine use localhost:9092, localhost:9093 and localhost:9094; other containers use node-1:19092 and so on.
name: chronik

x-node: &node
  build: {context: ../.., dockerfile: deploy/image/Dockerfile}
  stop_grace_period: 60s

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node-1:5001,2@node-2:5001,3@node-3:5001
  KAFKA_LISTENERS: HOST://:9092,INSIDE://:19092,CONTROLLER://:5001
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # For commands inside a container, which cannot reach the published ports.
  CHRONIK_BROKERS: localhost:19092

services:
  node-1:
    <<: *node
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9990:9990"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INSIDE://node-1:19092
  node-2:
    <<: *node
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9991:9990"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9093,INSIDE://node-2:19092
  node-3:
    <<: *node
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9992:9990"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9094,INSIDE://node-3:19092

volumes:
  data-1:
  data-2:
  data-3:
