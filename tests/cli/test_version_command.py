"""`klamm version`."""

import json

import pytest

from klamm import native
from klamm.cli.main import main


@pytest.mark.parametrize(("is_on", "line"), [(True, "C extension: in use"), (False, "C extension: not in use")])
def test_only_verbose_shows_the_c_extension(is_on, line, monkeypatch, capsys):
    def output(*options):
        assert main(["version", *options]) == 0
        return capsys.readouterr().out

    monkeypatch.setattr(native, "IS_ON", is_on)
    assert output("--verbose") == f"{output()}{line}\n"
    assert json.loads(output("--json", "--verbose"))["c_extension"] is is_on
    assert json.loads(output("--json")).keys() == {"klamm", "kafka", "python"}
