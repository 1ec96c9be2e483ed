"""Fencepost and Apache Kafka take turns on one data directory."""
