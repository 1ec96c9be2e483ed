"""The history checker judges real clients through kills."""
