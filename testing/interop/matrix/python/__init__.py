"""The scenarios of the matrix, and the adapters through which they reach a client."""
