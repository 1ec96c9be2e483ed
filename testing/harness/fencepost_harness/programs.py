"""Builds the programs that tests run, and installs third-party tools. The results are kept below the build directory."""
import contextlib
import fcntl
import os
import pathlib
import shutil
import subprocess
from collections.abc import Callable, Iterator

from .paths import CACHE, INTEROP, ROOT
from .release import FRUGAL, NEWEST

# The last Java client without transaction version 2.
BEFORE_VERSION_2 = '3.9.1'


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    """Holds the lock of this name, which `cargo xtask` also takes around an installation."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f'{name}.lock').open('w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def installed(name: str, version: str, install: Callable[[pathlib.Path], object]) -> pathlib.Path:
    """The directory of a tool. Calls `install` with that directory, empty, unless an earlier installation completed."""
    directory = CACHE / 'tools' / f'{name}-{version}'
    mark = directory / 'installed'
    with locked(name):
        if not mark.exists():
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir(parents=True)
            install(directory)
            mark.touch()
    return directory


def debian(name: str, file: pathlib.Path | None = None) -> None:
    """Installs Debian's package of this name, which only root can, unless its file or else the program of that name is there."""
    if not (file.exists() if file else shutil.which(name)):
        for arguments in (['update'], ['install', '--yes', '--no-install-recommends', name]):
            done = subprocess.run(['apt-get', *arguments], env=os.environ | {'DEBIAN_FRONTEND': 'noninteractive'})
            assert done.returncode == 0, f'{name} is missing; install it'


def conda(name: str, version: str) -> pathlib.Path:
    """The `bin` directory with a package from conda-forge."""
    def install(directory: pathlib.Path) -> None:
        assert shutil.which('micromamba'), f'micromamba is missing, which installs {name}'
        subprocess.run(['micromamba', 'create', '--yes', '--quiet', '--override-channels', '--channel', 'conda-forge', '--prefix', directory / 'prefix',
                        f'{name}=={version}'], check=True)
    return installed(name, version, install) / 'prefix/bin'


def npm(name: str, version: str) -> pathlib.Path:
    """The `node_modules` directory with a package from npm."""
    def install(directory: pathlib.Path) -> None:
        subprocess.run(['npm', 'install', '--no-audit', '--no-fund', '--ignore-scripts', '--prefix', directory, f'{name}@{version}'], check=True)
    return installed(name, version, install) / 'node_modules'


def maven(project: str, version: str = NEWEST) -> str:
    """The class path of a project below testing/interop, compiled against this release of the client if its source has changed."""
    built = CACHE / f'{project}-{version}'
    paths = [path for folder in (project, 'java-common') for path in (INTEROP / folder).rglob('*') if path.suffix in ('.java', '.xml', '.properties')]
    source = ''.join(f'{path.relative_to(ROOT)}\n{path.read_text()}' for path in sorted(paths, key=str))
    mark = built / 'source.txt'
    with locked('maven'):
        if not mark.exists() or mark.read_text() != source:
            # Maven would leave the jars of earlier versions on the class path.
            shutil.rmtree(built / 'jars', ignore_errors=True)
            subprocess.run(['mvn', '-q', '-B', '-Dstyle.color=never', 'compile', 'dependency:copy-dependencies', '-DincludeScope=runtime',
                            '-f', INTEROP / project / 'pom.xml', f'-Dkafka.version={version}', f'-Doutput.directory={built}',
                            f'-DoutputDirectory={built}/jars'], check=True)
            mark.write_text(source)
    return f'{built}/classes:{built}/jars/*'


def java(main: str = 'fencepost.interop.Main', project: str = 'java', version: str = NEWEST, frugal: bool = True) -> list[str]:
    """The command that runs a class of a Maven project. A program that measures speed must not be `frugal`."""
    return ['java', *(FRUGAL if frugal else []), '-cp', maven(project, version), main]


def go(package: pathlib.Path, program: pathlib.Path) -> pathlib.Path:
    """Builds a Go package as `program`, and returns that. Go leaves a current program alone."""
    subprocess.run(['go', '-C', package, 'build', '-mod=readonly', '-o', program], check=True)
    return program


def cargo(*arguments: str | pathlib.Path, **environment: str) -> str:
    """Runs cargo in the root of the checkout, and returns its standard output."""
    # These describe xtask, which may have started the tests. Ring's build script watches them, and would run again.
    own = {name: value for name, value in os.environ.items() if not name.startswith(('CARGO_PKG_', 'CARGO_MANIFEST_'))}
    done = subprocess.run([own.get('CARGO', 'cargo'), *arguments], cwd=ROOT, env=own | environment, stdout=subprocess.PIPE, text=True)
    assert done.returncode == 0, f'cargo {" ".join(map(str, arguments))} failed:\n{done.stdout}'
    return done.stdout
