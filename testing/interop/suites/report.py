"""The lists of passing tests, and their section in docs/design/testing.md."""
import fnmatch
import pathlib

HERE = pathlib.Path(__file__).resolve().parent
PAGE = HERE.parents[2] / 'docs' / 'design' / 'testing.md'
BEGIN, END = '<!-- suites: begin -->', '<!-- suites: end -->'
CLUSTER = 'franz-go-cluster'


def path(suite, program):
    """Returns the path of a list."""
    return HERE / ('%s.%s.txt' % (suite, program))


def kept(suite, program):
    """Returns the names in a list, or none if it does not exist."""
    file = path(suite, program)
    return set(file.read_text().split()) if file.exists() else set()


def keep(suite, program, passed):
    """Writes a list."""
    path(suite, program).write_text(''.join(name + '\n' for name in sorted(passed)))


def explained():
    """Reads differences.txt: a suite, a name pattern, and why those tests fail on Fencepost or on both brokers."""
    return [line.split(None, 2) for line in (HERE / 'differences.txt').read_text().splitlines()]


def reason(suite, name):
    """Returns the known reason why a test fails. Local and mock tests are always expected to pass."""
    if name.endswith(('_local', '_mock')):
        return None
    return next((why for of, pattern, why in explained() if of == suite and fnmatch.fnmatchcase(name, pattern)), None)


def section(suites):
    """The section's text."""
    rows, differences, neither = [], {}, []
    for name, suite in suites.items():
        kafka, ours = kept(name, 'kafka'), kept(name, 'fencepost')
        rows.append('| %s | `%s` | %d | %d | %d |' % (name, suite.version, len(kafka), len(ours), len(kafka & ours)))
        for test in sorted(kafka ^ ours):
            where = 'pass only on Apache Kafka' if test in kafka else 'pass only on Fencepost'
            differences.setdefault((name, where, reason(name, test) or 'not explained'), []).append('`%s`' % test)
        neither += ['- %s, `%s`: %s' % (of, pattern, why) for of, pattern, why in explained()
                    if of == name and not fnmatch.filter(kafka | ours, pattern) and '*' not in pattern]
    told = ['- %s: %s %s (%s).' % (name, ', '.join(tests), where, why) for (name, where, why), tests in differences.items()]
    return '\n'.join([
        BEGIN, '', "## Client test suites", '',
        '`cargo xtask interop suites` runs the test suites of three client libraries, changed only to use a replication factor of 1. `--client NAME`',
        'selects one suite, and `--against kafka` runs on one Apache Kafka 4.4.0 node with the same settings. `testing/interop/suites` lists the',
        'passing tests for each suite and broker. A run fails if a listed test fails both in the suite and when rerun alone.', '',
        '| suite | version | pass on Apache Kafka | pass on Fencepost | on both |', '|---|---|---:|---:|---:|', *rows, '',
        'The counts include named subtests. They cover the `kgo` tests of franz-go that use a broker, the functional tests of sarama, and all',
        "librdkafka tests except the manual ones. sarama's tests connect through `toxiproxy.py`, a small replacement for",
        'toxiproxy. librdkafka runs in full mode with its test timeouts tripled.', '',
        "A fourth suite, `%s`, runs franz-go's tests with `KGO_TEST_RF=3` on three brokers under a controller of Apache Kafka 4.4.0." % CLUSTER,
        'On Fencepost, %d pass.' % len(kept(CLUSTER, 'fencepost')), '',
        'Differences:' if told else 'Each test that passes on one of the two brokers also passes on the other.', '', *told, *([''] if told else []),
        'Tests excluded on both brokers, with what they require:', '', *neither, '', END])


def document(suites):
    """Writes the section into the page, between its marks or at the end."""
    text = PAGE.read_text() if PAGE.exists() else '# Clients\n'
    if BEGIN in text:
        before, rest = text.split(BEGIN, 1)
        text = before + section(suites) + rest.split(END, 1)[1]
    else:
        text = text.rstrip('\n') + '\n\n' + section(suites) + '\n'
    PAGE.write_text(text)
