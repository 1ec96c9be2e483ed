"""Runs the shell blocks of the manual, and finds those that would escape. The README.md here describes the markup."""
import re

import pytest
from fencepost_harness.paths import ROOT

from manual import MARKUP, PROMPT, check_pages, pages_of

pytestmark = [pytest.mark.check('docs'), pytest.mark.quick, pytest.mark.only_ours]

LANGUAGES = {'sh', 'bash', 'console', 'text', 'properties', 'json', 'yaml', 'java', 'python', 'go', 'rust'}
# Words of the specification and of the tests, and traces of past runs.
PRIVATE = re.compile(r'§|\btraps? \d|\bF\d+\b|[Rr]ule id|house rule|conversation|not met\b|\b(?=\d*[a-f])(?=[a-f]*\d)[0-9a-f]{7}\b')


def form_faults(page):
    """One message for each block that is neither run nor excused, and for each word that a user cannot know."""
    faults = []
    for block in MARKUP.finditer(page):
        if block['setup']:
            continue
        first = block['body'].partition('\n')[0]
        if block['skip']:
            if not re.search(r'not run:\s*\w', block['skip']):
                faults.append(f'no reason is given for skipping: {first}')
        elif block['language'] not in LANGUAGES:
            faults.append(f'a block has no known language: {first}')
        elif (block['language'] == 'console') != bool(PROMPT.search(block['body'])):
            faults.append(f'`$ ` lines belong in a console block, which needs one: {first}')
    prose = MARKUP.sub('block', page)
    faults += [f'an indented block is not run: {line}' for line in re.findall(r'\n\n(?: {4}|\t)(.*)', prose)]
    return faults + [f'a private term: {found[0]}' for found in PRIVATE.finditer(prose)]


def test_the_check():
    """Each way in which a command could go unnoticed is found."""
    for page in ['```\nls\n```', '```shell\nls\n```', '```text\n$ ls\n```', '```console\nls\n```', 'Run:\n\n    ls\n',
                 '<!-- not run: -->\n```sh\nls\n```', 'See rule id 5.']:
        assert len(form_faults(page)) == 1, page
    assert not form_faults('<!-- not run: It needs root. -->\n```sh\nls\n```')


# Covers: operator/checklist-15
def test_the_pages(lab):
    """--scenario names one page. With --record, the output of a console command replaces the page's where it differs."""
    pages = pages_of(ROOT, lab.options.scenario)
    failures = [f'{page.name}: {fault}' for page in pages for fault in form_faults(page.read_text())]
    failures += check_pages(lab, pages, records=lab.options.record)
    if failures:
        pytest.fail('\n'.join(failures), pytrace=False)
