# What the Kafka modules of Testcontainers that the tests do not run do to a container, with port 9092 for clients. Each sets the entry
# point, copies `script` to `path` or has a shell write it, and waits: for `line` on stdout, or until `probe` succeeds inside the container.
node:
  environment: &kraft
    <<: &common
      KAFKA_BROKER_ID: 1
      KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
      KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: 9223372036854775807
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE: 'false'
    KAFKA_LISTENERS: &listeners PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094
    KAFKA_REST_BOOTSTRAP_SERVERS: *listeners
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
    KAFKA_NODE_ID: 1
    KAFKA_PROCESS_ROLES: broker,controller
    KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9094
    CLUSTER_ID: test-cluster
  command: [sh, -c, "echo 'Waiting for script...'; {wait}; {path}"]
  path: /tmp/testcontainers_start.sh
  script: /etc/confluent/docker/run
  line: Kafka Server started
  probe: [/bin/bash, -c, </dev/tcp/localhost/9092]

dotnet:
  environment: &zookeeper
    <<: *common
    KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT
    KAFKA_ZOOKEEPER_CONNECT: localhost:2181
  command: [/bin/sh, -c, '{wait}; {path}']
  path: /testcontainers.sh
  script: |
    echo 'clientPort=2181' > zookeeper.properties
    zookeeper-server-start zookeeper.properties &
    echo '' > /etc/confluent/docker/ensure
    /etc/confluent/docker/run
  line: '[KafkaServer id=1] started'

dotnet-apache:
  environment: *kraft
  command: [/bin/sh, -c, '{wait}; {path}']
  path: /testcontainers.sh
  after_listeners: ','
  script: exec /etc/kafka/docker/run
  line: Transitioning from RECOVERY to RUNNING

rust:
  environment:
    <<: *kraft
    FENCEPOST_LOG: warn
  command: [bash, -c, '{wait}; chmod 755 {path} && {path}']
  path: /opt/kafka/testcontainers_start.sh
  is_written_by_shell: true
  script: /etc/kafka/docker/run
  line: Kafka Server started
