"""Tests that `klamm compat run` rejects options that would have no effect."""

from tests.cli.commands import run


def test_a_user_requires_a_mechanism():
    refused = run("compat", "run", "--bootstrap", "127.0.0.1:1", "--no-suites", "--user", "alice")
    assert (refused.returncode, "require --sasl" in refused.stderr) == (2, True)
