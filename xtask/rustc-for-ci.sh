#!/bin/sh
# Wraps rustc for `cargo xtask ci`, so that one build serves the tests, the simulator, the conversations and clippy.
# A profile cannot say what follows, because it applies to all targets of a package.

# Cargo asks about the compiler.
[ -n "$CARGO_PKG_NAME" ] || exec "$@"

# Our debug assertions and the checks for overflow stay on. This drops the checks of std's unsafe code, which cost time in every loop.
set -- "$@" -Cdebug-assertions=off -Coverflow-checks=on --cfg debug_assertions -Aexplicit_builtin_cfgs_in_flags

case "$CARGO_MANIFEST_DIR $* " in
  # Clippy is a compiler too, and lints on the way. Optimizing the tests takes longer than running them.
  *" --test "* | */crates/tools/cli\ * | */crates/edge/client\ * | */crates/tools/console\ * | */crates/tools/inspect\ * | \
    */crates/testkit\ * | */crates/tools/top\ *)
    exec clippy-driver "$@" -Copt-level=0 ;;
esac
case "$CARGO_MANIFEST_DIR" in
  # The tests spend their time in the broker and its libraries. The level "s" compiles faster than 1. Both levels call the instances of
  # generic functions that a library has already compiled, so one unoptimized library would slow down all crates above it.
  */crates/core/* | */crates/engine/* | */testing/history | */testing/kit | */testing/model | */testing/sim)
    case " $* " in
      *" --crate-type lib "*) set -- "$@" -Copt-level=s -Clto=off ;;
    esac ;;
esac
"$@" || exit

# Clippy's code is slower than rustc's. So for the broker's crates it runs apart, and tells cargo of no file.
for argument; do
  shift
  case "$argument" in
    --emit=* | --json=* | --force-warn=unused_crate_dependencies) ;;
    *) set -- "$@" "$argument" ;;
  esac
done
unused=$(mktemp) || exit
trap 'rm -f "$unused"' EXIT
clippy-driver "$@" --emit=metadata="$unused"
