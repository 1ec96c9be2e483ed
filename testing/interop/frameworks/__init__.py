"""Kafka Connect, Flink and Spring copy records exactly once through kills. docs/clients.md has the settings that matter."""
