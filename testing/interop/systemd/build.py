"""What a machine is made of: a tree of Debian, and the package with the executable under test."""
import pathlib
import shutil
import subprocess

from fencepost_harness import programs
from fencepost_harness.paths import ROOT
from fencepost_harness.shell import sh
from fencepost_harness.waiting import matches

SUITE = 'bookworm'
PACKAGES = 'systemd,systemd-sysv,dbus,passwd,procps,iproute2,openssl,default-jre-headless'


def debian() -> pathlib.Path:
    def install(directory: pathlib.Path) -> None:
        programs.debian('mmdebstrap')
        # The host's settings may name a proxy. Its hooks call programs that the tree lacks.
        settings = 'cd "$1/etc/apt/apt.conf.d" && grep -rLE "Invoke|Pre-Install" /etc/apt/apt.conf.d | xargs -r cp -t .'
        subprocess.run(['unshare', '--mount', 'mmdebstrap', '--variant=apt', f'--include={PACKAGES}', f'--setup-hook={settings}', SUITE, directory / 'root'],
                       check=True)
    return programs.installed('debian', SUITE, install) / 'root'


def package(executable: pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
    """Builds it as `cargo xtask package deb` does, with a quicker compression."""
    version = matches((ROOT / 'xtask/src/package.rs').read_text(), 'CARGO_DEB: &str = "(.*)"')[1]
    tool = programs.installed('cargo-deb', version, lambda directory: programs.cargo(
        'install', '--quiet', '--locked', '--debug', 'cargo-deb', '--version', version, '--root', directory, CARGO_PROFILE_DEV_DEBUG='false'))
    staged = folder / 'release/fencepost'
    staged.parent.mkdir()
    shutil.copy(executable, staged)
    # A static executable is the shipped one, and stays as it is.
    return pathlib.Path(sh(f'''if ldd "{staged}" | grep -q libc; then strip "{staged}"; fi
        cd "{ROOT}"
        "{tool}/bin/cargo-deb" --package fencepost --no-build --no-strip --locked --compress-system --compress-type gzip --fast''',
                           CARGO_TARGET_DIR=str(folder)))
