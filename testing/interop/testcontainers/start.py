"""Starts the image with the Kafka module of Testcontainers for Python, and prints the broker's address. It ends with its input."""
import sys

from testcontainers.kafka import KafkaContainer

image, mode = sys.argv[1:]
with KafkaContainer(image).with_kraft() if mode == 'kraft' else KafkaContainer(image) as container:
    print(container.get_bootstrap_server(), flush=True)
    sys.stdin.read()
