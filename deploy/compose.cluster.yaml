# cargo xtask dist
# docker compose --file deploy/compose.cluster.yaml up --build --wait
#
# Three Fencepost brokers under three controllers of Apache Kafka. Clients on the host use localhost:9092 to 9094, and other containers use
# broker-1:19092 to broker-3:19092. The console is at http://localhost:9644.
#
# These brokers share one machine and do not sync each write, so a power failure can lose acknowledged records. For data that you need, add
# `KAFKA_FENCEPOST_DURABILITY: fsync` to x-broker-environment.
name: fencepost-cluster

x-cluster: &cluster
  # Give each cluster an id of its own, from `kafka-storage.sh random-uuid`.
  CLUSTER_ID: ${CLUSTER_ID:-FGZlbmNlcG9zdC1kZW1vMQ}
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1001@controller-1:19093,1002@controller-2:19093,1003@controller-3:19093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

x-controller-environment: &controller-environment
  <<: *cluster
  KAFKA_LISTENERS: CONTROLLER://:19093
  KAFKA_HEAP_OPTS: -Xms256m -Xmx512m

x-controller: &controller
  image: apache/kafka:4.4.0
  working_dir: /var/lib/kafka/data
  command:
    - sh
    - -ec
    - |
      cat > controller.properties <<END
      process.roles=controller
      node.id=$$KAFKA_NODE_ID
      listeners=$$KAFKA_LISTENERS
      controller.listener.names=$$KAFKA_CONTROLLER_LISTENER_NAMES
      controller.quorum.voters=$$KAFKA_CONTROLLER_QUORUM_VOTERS
      default.replication.factor=$$KAFKA_DEFAULT_REPLICATION_FACTOR
      min.insync.replicas=$$KAFKA_MIN_INSYNC_REPLICAS
      log.dirs=$$PWD/metadata
      END
      /opt/kafka/bin/kafka-storage.sh format --config controller.properties --cluster-id "$$CLUSTER_ID" --ignore-formatted
      exec /opt/kafka/bin/kafka-server-start.sh controller.properties
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped

x-broker-environment: &broker-environment
  <<: *cluster
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: HOST://:9092,CONTAINERS://:19092
  KAFKA_INTER_BROKER_LISTENER_NAME: CONTAINERS
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT,CONTROLLER:PLAINTEXT

x-broker: &broker
  pull_policy: build
  build:
    context: ../target/dist
    dockerfile: ../../deploy/Dockerfile
  # This also stops the brokers first, while the controllers can still move their leaderships.
  depends_on: [controller-1, controller-2, controller-3]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A clean shutdown may take 25 s.
  stop_grace_period: 30s
  restart: unless-stopped

services:
  controller-1:
    <<: *controller
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 1001
    volumes: ["controller-1:/var/lib/kafka/data"]

  controller-2:
    <<: *controller
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 1002
    volumes: ["controller-2:/var/lib/kafka/data"]

  controller-3:
    <<: *controller
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 1003
    volumes: ["controller-3:/var/lib/kafka/data"]

  broker-1:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,CONTAINERS://broker-1:19092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644"]
    volumes: ["broker-1:/var/lib/kafka/data"]

  broker-2:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9093,CONTAINERS://broker-2:19092
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9645:9644"]
    volumes: ["broker-2:/var/lib/kafka/data"]

  broker-3:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9094,CONTAINERS://broker-3:19092
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9646:9644"]
    volumes: ["broker-3:/var/lib/kafka/data"]

volumes:
  controller-1:
  controller-2:
  controller-3:
  broker-1:
  broker-2:
  broker-3:
