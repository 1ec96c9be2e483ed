"""Records what a release offers and the data that it writes, and holds a later binary to all recordings. See README.md."""

import argparse
import re
import sys
from functools import partial
from pathlib import Path

import backup_stores
import directories
import offer
from running import Broken

HERE = Path(__file__).parent
# The first release whose recording has tiered topics and a backup's store.
FIRST_WITH_STORES = [0, 11, 0]


def record(version: str, binary: Path, client: Path) -> None:
    folder = HERE / version
    folder.mkdir(exist_ok=True)
    # What depends on timing, such as a metric that has not appeared yet, is not the same in three runs.
    offered, *others = [offer.of(binary, client) for _ in range(3)]
    for subject, items in offered.items():
        items.intersection_update(*(other[subject] for other in others))
    directories.record(binary, client, "acl/create" in offered["commands"], has_stores(version), folder)
    if has_stores(version):
        backup_stores.record(binary, folder)
        # No test runs between the recording and its commit.
        if broken := check_folder(binary, folder):
            raise Broken("\n".join(broken))
    # The offer comes last, because it shows that the recording is whole. It supersedes that of the previous release.
    superseded = [*HERE.glob("*/offer.txt"), *HERE.glob("*/withdrawn.txt")]
    offer.save(offered, folder / "offer.txt")
    for file in superseded:
        if file.parent != folder:
            file.unlink()


def check_offers(binary: Path) -> list[str]:
    today = offer.of(binary, binary)
    broken = []
    for file in recordings("offer.txt"):
        broken += [f"{file.parent.name} had the {gone}" for gone in offer.missing(offer.load(file), today, withdrawn(file.parent))]
    return broken


def check_data(binary: Path) -> list[str]:
    return [broken for folder in sorted(HERE.glob("[0-9]*")) for broken in check_folder(binary, folder)]


def check_folder(binary: Path, folder: Path) -> list[str]:
    """The version says what the folder must have, so that a lost file cannot pass for an older recording."""
    checks = {ending: partial(directories.check, binary, folder, ending, has_stores(folder.name)) for ending in ["clean", "killed"]}
    if has_stores(folder.name):
        checks[backup_stores.NAME] = partial(backup_stores.check, binary, folder)
    broken = []
    for name, check in checks.items():
        try:
            check()
        except Broken as error:
            broken.append(f"{folder.name}/{name}.tar.xz: {error}")
    return broken


def has_stores(version: str) -> bool:
    return [int(number) for number in re.findall(r"\d+", version)[:3]] >= FIRST_WITH_STORES


def withdrawn(folder: Path) -> offer.Offer:
    file = folder / "withdrawn.txt"
    return offer.load(file) if file.exists() else offer.Offer(set)


def recordings(pattern: str) -> list[Path]:
    found = sorted(HERE.glob(f"*/{pattern}"))
    if not found:
        raise Broken(f"no release has a file {pattern}")
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    recording = commands.add_parser("record", help="record a release")
    recording.add_argument("version")
    recording.add_argument("binary", type=Path)
    recording.add_argument("--client", type=Path, help="the binary that sends the requests; by default the release's own")
    for name, purpose in [("check-offers", "offers all that was recorded"), ("check-data", "opens every recorded directory and store")]:
        commands.add_parser(name, help=f"check that a binary {purpose}").add_argument("binary", type=Path)
    arguments = parser.parse_args()
    binary = arguments.binary.resolve()
    try:
        if arguments.command == "record":
            record(arguments.version, binary, (arguments.client or binary).resolve())
            return 0
        broken = check_offers(binary) if arguments.command == "check-offers" else check_data(binary)
    except Broken as error:
        broken = [str(error)]
    print("\n".join(broken) or "every promise holds")
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
