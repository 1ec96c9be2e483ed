"""Real file systems lose their power and fill up."""
