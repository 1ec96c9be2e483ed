"""Pages of the manual with generated sections. A test writes its own section and leaves the others."""
import pathlib


def write_section(page: pathlib.Path, name: str, text: str) -> None:
    """Replaces the text between the marks of the section, or appends the section."""
    begin = f'<!-- {name}: begin -->\n'
    end = f'<!-- {name}: end -->\n'
    before, found, rest = page.read_text().partition(begin)
    assert end in rest or not found, f'the section {name} of {page} has no end'
    if not found:
        before = before.rstrip() + '\n\n'
    changed = f'{before}{begin}\n{text.rstrip()}\n\n{end}{rest.partition(end)[2]}'
    # The executable holds the manual, so a new modification time would cause a new build.
    if changed != page.read_text():
        page.write_text(changed)
