"""Unmodified clients and Kafka's tools against a broker with TLS, logins and ACLs."""
