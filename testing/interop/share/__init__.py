"""Share groups (KIP-932) with real clients, and beside Apache Kafka."""
