"""Client programs on confluent-kafka and aiokafka."""
