"""The Debian package in containers that boot a real systemd."""
