"""The examples in the last release's manual still print what it showed. testing/releases/README.md describes the exceptions."""
import pathlib
import re
import subprocess

import pytest
from fencepost_harness.lab import Lab
from fencepost_harness.paths import ROOT

from manual import check_pages, pages_of

pytestmark = [pytest.mark.check('released docs'), pytest.mark.only_ours]

CORRECTIONS = 'corrected.txt'
ENTRY = re.compile(r'== (?P<page>\S+): *\w.*\n(?P<old>(?:-.*\n)+)(?P<new>(?:\+.*\n)*)\s*')


def last_release() -> pathlib.Path:
    """The folder of the newest release. A recording that was interrupted lacks offer.txt."""
    folders = [file.parent for file in (ROOT / 'testing/releases').glob('*/offer.txt') if re.fullmatch(r'[\d.]+', file.parent.name)]
    return max(folders, key=lambda folder: [int(part) for part in folder.name.split('.')])


def extract_manual(release: pathlib.Path, tree: pathlib.Path) -> None:
    commit = (release / 'commit').read_text().strip()
    archive = subprocess.run(['git', 'archive', commit, 'README.md', 'docs'], cwd=ROOT, stdout=subprocess.PIPE, check=True)
    subprocess.run(['tar', '-x'], cwd=tree, input=archive.stdout, check=True)


def correct(tree: pathlib.Path, entries: str) -> None:
    """Puts the right results into the pages. They are then compared like any other, so an entry cannot outlive its cause."""
    for text in filter(str.strip, re.split(r'(?m)^(?===)', entries + '\n')):
        entry = ENTRY.fullmatch(text)
        assert entry, f'an entry needs a page, a reason and the old lines:\n{text}'
        old, new = ('\n' + re.sub(r'(?m)^.', '', entry[side]) for side in ('old', 'new'))
        page = tree / entry['page']
        assert page.read_text().count(old) == 1, f'the old lines must occur once in the page:\n{text}'
        page.write_text(page.read_text().replace(old, new))


def test_a_difference_needs_an_entry_with_its_reason(lab: Lab, tmp_path: pathlib.Path) -> None:
    page = tmp_path / 'README.md'
    page.write_text('```console\n$ expr 2 + 2\n5\n```\n')
    assert check_pages(lab, [page])
    for entry in ['== README.md:\n-5\n+4', '== README.md: The sum was wrong.\n-6\n+4']:
        with pytest.raises(AssertionError):
            correct(tmp_path, entry)
    correct(tmp_path, '== README.md: The sum was wrong.\n-5\n+4')
    assert not check_pages(lab, [page])


def test_the_examples(lab: Lab, tmp_path: pathlib.Path) -> None:
    """--scenario names one page. --record has no effect, because it would accept every difference."""
    release = last_release()
    extract_manual(release, tmp_path)
    corrections = release / CORRECTIONS
    if corrections.exists():
        correct(tmp_path, corrections.read_text())
    if failures := check_pages(lab, pages_of(tmp_path, lab.options.scenario)):
        advice = f'Restore what {release.name} did. If its result was wrong, add an entry to {corrections.relative_to(ROOT)}.'
        pytest.fail('\n'.join([*failures, advice]), pytrace=False)
