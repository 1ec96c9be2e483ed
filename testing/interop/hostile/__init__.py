"""What abusive clients cost a well-behaved one."""
