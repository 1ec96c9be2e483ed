"""What `cargo xtask bench` runs: `table` compares Fencepost with Apache Kafka, and `counts` holds the cost of an operation to a budget."""
