#!/bin/sh
# Wraps rustc for `cargo xtask ci`, so that one build serves the tests, the simulator and the conversations.
#
# The tests spend their time in these libraries, while optimizing the tests themselves takes longer than running them.
# A profile cannot say that, because it applies to all targets of a package.
case "$CARGO_PKG_NAME $* " in
  *" --test "*) level=0 ;;
  fencepost-broker\ * | fencepost-config\ * | fencepost-coordinator\ * | fencepost-engine\ * | fencepost-group\ * | \
    fencepost-kit\ * | fencepost-metadata\ * | fencepost-partition\ * | fencepost-records\ * | fencepost-storage\ * | \
    fencepost-transaction\ * | fencepost-types\ *) level=1 ;;
  *) exec "$@" ;;
esac
exec "$@" -Copt-level=$level -Cdebug-assertions=on -Clto=off
