"""Where the checkout and its build directory are."""
import os
import pathlib


def _checkout() -> pathlib.Path:
    """An editable installation is inside the checkout. Any other must be run from there."""
    here = pathlib.Path.cwd()
    for folder in (*pathlib.Path(__file__).resolve().parents, here, *here.parents):
        if (folder / 'testing/interop/kafka.sh').exists():
            return folder
    raise FileNotFoundError('fencepost_harness needs testing/interop/kafka.sh: run it in a checkout of Fencepost')


ROOT = _checkout()
INTEROP = ROOT / 'testing/interop'
KAFKA = INTEROP / 'kafka.sh'
# Downloads and compiled programs are shared with `cargo xtask`.
CACHE = ROOT / os.environ.get('CARGO_TARGET_DIR', 'target') / 'xtask'
