//! Views of the transactions, partitions and groups of any Kafka cluster.
