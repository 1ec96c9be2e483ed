"""Runs Fencepost and Apache Kafka for the outside tests. `testing/harness/README.md` describes the modules."""
