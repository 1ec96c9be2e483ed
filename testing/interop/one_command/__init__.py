"""`fencepost controller`, `dev --nodes` and `cluster grow`, as a user runs them: outside the checkout, with an empty home."""
