"""Runs Fencepost and Apache Kafka for the outside tests. `docs/contributing.md` describes the modules."""
