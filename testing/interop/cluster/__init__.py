"""Fencepost brokers under the controllers of Apache Kafka, and beside its brokers."""
