"""The benchmark of macOS's full syncs counts some in both of its cases."""

import re

import pytest

from compat.bench import full_syncs


@pytest.mark.only_in_all("it tests a benchmark; test_full_syncs_sim limits the same counts")
def test_one_round(capsys: pytest.CaptureFixture[str]) -> None:
    full_syncs.main(["--rounds", "1"])
    assert re.search(r"\| this klamm \| [1-9]\d* \| [1-9]\d* \|", capsys.readouterr().out)
