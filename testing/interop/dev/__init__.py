"""`fencepost dev` and the testkit under Java, Python and Go tests, and the times that they promise."""
