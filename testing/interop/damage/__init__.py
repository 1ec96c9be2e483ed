"""Flipped bits in the files of a log directory."""
