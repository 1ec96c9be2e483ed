"""Back up under load, destroy, restore, check, resume, check."""
