"""The two files of one recording: NAME.tar.xz with the folders that a release wrote, and NAME.json with what must be found in them."""

import json
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from running import Broken


def save(folder: Path, name: str, root: Path, members: list[str], expected: dict[str, Any]) -> None:
    rows = [f"{json.dumps(subject)}: {json.dumps(value)}" for subject, value in expected.items()]
    (folder / f"{name}.json").write_text("{\n" + ",\n".join(rows) + "\n}\n")
    with tarfile.open(folder / f"{name}.tar.xz", "w:xz") as archive:
        for member in members:
            archive.add(root / member, member, filter=without_owner)


def without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


@contextmanager
def unpacked(folder: Path, name: str) -> Iterator[tuple[Path, dict[str, Any]]]:
    """A temporary folder with the archive's members, and what is expected of them."""
    archive, expected = folder / f"{name}.tar.xz", folder / f"{name}.json"
    for file in [archive, expected]:
        if not file.exists():
            raise Broken(f"the recording lacks {file.name}")
    with tempfile.TemporaryDirectory() as root:
        with tarfile.open(archive) as files:
            # Older releases of Python have no filters.
            files.extraction_filter = getattr(tarfile, "data_filter", None)
            files.extractall(root)
        yield Path(root), json.loads(expected.read_text())
