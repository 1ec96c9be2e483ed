"""Draws how each row compares with Kafka."""
import pathlib

from . import results
from .results import Results
from .rows import AT_FULL_LOAD, EVERYDAY

BETTER = '#2a7f62'
WORSE = '#c0452c'


def draw(found: Results, path: pathlib.Path) -> None:
    # Only a run that writes the page needs this package.
    import matplotlib
    from matplotlib.figure import Figure

    rates = {row.name: ratio for row in EVERYDAY + AT_FULL_LOAD if (ratio := results.ratio(found, row.name, results.rate(row)))}
    savings = {name: 1 / ratio for name in rates if (ratio := results.ratio(found, name, 'broker_cpu_us'))}
    panels = {'Rate (Kafka = 1)': rates, 'Operations for each processor second (Kafka = 1)': savings}
    # Text stays text, and the same results give the same file.
    matplotlib.rcParams.update({'svg.fonttype': 'none', 'svg.hashsalt': 'fencepost', 'font.size': 9})
    figure = Figure(figsize=(9, 1 + 0.23 * len(rates)), layout='constrained')
    for axes, (title, ratios) in zip(figure.subplots(1, 2, sharey=True), panels.items(), strict=True):
        axes.barh(list(ratios), [ratio - 1 for ratio in ratios.values()], left=1, color=[BETTER if ratio >= 1 else WORSE for ratio in ratios.values()])
        axes.set_xscale('log', base=2)
        axes.set_xlim(min([0.7, *ratios.values()]) / 1.2, max([2, *ratios.values()]) * 1.2)
        axes.xaxis.set_major_formatter('{x:g}')
        axes.axvline(1, color='black', linewidth=0.8)
        axes.set_title(title, fontsize=10)
        axes.set_axisbelow(True)
        axes.grid(axis='x', color='#dddddd')
        axes.spines[['top', 'right']].set_visible(False)
    figure.axes[0].invert_yaxis()
    figure.savefig(path, metadata={'Date': None, 'Creator': None})
