"""Kafka Streams under `exactly_once_v2`, with its instances and the broker killed."""
