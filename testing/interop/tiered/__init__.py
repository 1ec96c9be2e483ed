"""Tiered topics on one node, with real clients and real stores."""
