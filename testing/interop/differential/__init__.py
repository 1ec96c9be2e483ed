"""Random requests to Fencepost and Apache Kafka, with the responses compared."""
