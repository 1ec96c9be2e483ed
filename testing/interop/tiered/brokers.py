"""Brokers with tiered storage: Fencepost, and Apache Kafka with the plug-in of its own tests."""
import pathlib
import shutil

from fencepost_harness import programs, tiering
from fencepost_harness.lab import Lab
from fencepost_harness.paths import ROOT
from fencepost_harness.process import Node, new_port
from fencepost_harness.shell import sh

LAST_WITHOUT_TIERING = '0.10.0'
FIRST_WITH_TIERING = '0.11.0'


def store_of(lab: Lab) -> pathlib.Path:
    return lab.folder / 'store'


def fencepost(lab: Lab, *more: str, store: object = None, start: bool = True) -> Node:
    return lab.broker(*tiering.settings(store or store_of(lab)), f'fencepost.metrics.listener=127.0.0.1:{new_port()}', *more, start=start)


def metrics_of(node: Node) -> str:
    return next(str(word).partition('=')[2] for word in node.command if str(word).startswith('fencepost.metrics.listener='))


def kafka(lab: Lab) -> Node:
    return lab.broker(*tiering.kafkas_settings(lab.folder / 'kafka-store'), name='kafka', kafka=True)


def released(version: str) -> pathlib.Path:
    """The executable of a release, which is built on first use."""
    def build(directory: pathlib.Path) -> None:
        commit, tree = (ROOT / 'testing/releases' / version / 'commit').read_text().strip(), directory / 'tree'
        sh(f'mkdir {tree}; git -C {ROOT} archive {commit} | tar -x -C {tree}')
        programs.cargo('build', '--locked', '--bin=fencepost', f'--manifest-path={tree}/Cargo.toml', f'--target-dir={tree}/target')
        shutil.move(tree / 'target/debug/fencepost', directory)
        shutil.rmtree(tree)
    return programs.installed('fencepost', version, build) / 'fencepost'
