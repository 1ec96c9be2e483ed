apiVersion: v2
name: fencepost
description: A Kafka-compatible broker built around exactly-once semantics, as a single node or a cluster
# generate.py copies both versions from Cargo.toml.
version: 0.12.2
appVersion: 0.12.2
