#!/bin/sh
# The linker of `cargo xtask dist`. It also writes the same code without the order of hot-functions.txt, to $UNORDERED.
# That takes a second, where another build would repeat the link-time optimization.
cc "$@" || exit
for argument; do
  shift
  case "$argument" in
    -T*/hot.ld) ;;
    *) set -- "$@" "$argument" ;;
  esac
done
exec cc "$@" -Wl,--strip-debug -o "$UNORDERED"
