#!/bin/sh
# Maturin packs only what cargo has built. So it builds an empty crate with this linker, whose output is $FENCEPOST_DIST.
while [ "$1" != -o ]; do shift || exit; done
exec cp "$FENCEPOST_DIST" "$2"
