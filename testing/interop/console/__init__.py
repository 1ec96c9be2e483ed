"""The console in headless Chromium and `fencepost top` in tmux."""
