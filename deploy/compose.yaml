# cargo xtask dist
# docker compose --file deploy/compose.yaml up --build --wait
#
# Clients on the host use localhost:9092, and other containers use broker:19092. The console is at http://localhost:9644.
name: fencepost

services:
  broker:
    image: fencepost
    pull_policy: build
    build:
      context: ../target/dist
      dockerfile: ../../deploy/Dockerfile
    environment:
      KAFKA_LISTENERS: HOST://:9092,CONTAINERS://:19092
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,CONTAINERS://broker:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9644:9644
    volumes:
      - data:/var/lib/kafka/data
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # A clean shutdown may take 25 s.
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  data:
