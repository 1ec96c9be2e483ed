"""MirrorMaker, Debezium, a sink of Kafka Connect and Apicurio, through kills. docs/clients.md has the settings that matter."""
