"""A command's output is whole, or says that it is not."""

import sys
import warnings

import pytest

from klamm.testing import Cluster
from klamm.testing.applications import output


def test_many_short_lines_are_all_kept():
    lines, kept = [f"line {number}\n" for number in range(20_000)], output.Output()
    for line in lines:
        kept.add(line)
    assert (kept.text, kept.dropped) == ("".join(lines), 0)


@pytest.mark.filterwarnings("always::klamm.testing.KlammWarning")
def test_an_output_that_was_cut_says_so(monkeypatch):
    monkeypatch.setattr(output, "KEPT_MAX", 10_000)
    monkeypatch.setattr(output, "_RECENT_CHUNKS", 3)
    with Cluster() as cluster, cluster.run([sys.executable, "-c", "print('ERROR' + 'x' * 90_000 + 'end')"]) as command:
        command.wait(30)
        with warnings.catch_warnings(record=True) as caught:
            text = command.output
    assert text.startswith("[klamm has dropped the first ") and text.rstrip().endswith("end")
    assert ["lacks its beginning" in str(each.message) for each in caught] == [True]
