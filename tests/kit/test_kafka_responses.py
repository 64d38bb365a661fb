"""klamm sends the responses that Kafka has sent in the differential cases.

`pytest compat/kit/differential` also runs the slow ones.
"""

import importlib
import linecache
import sys

import pytest

from compat.kit.differential import cases, fingerprint, recording
from compat.kit.differential.card import Card
from tests.kit.short_cases import SHORT_CASES


@pytest.mark.timeout(600)
def test_responses_are_those_of_kafka():
    """One test has all cases, so that they share a broker and run in the same order with any number of workers."""
    failures = []
    with recording.brokers("klamm") as klamm:
        for name in SHORT_CASES:
            ran = recording.replay(klamm, name)
            assert ran.left and not ran.cut and not ran.broken, name
            card = Card()
            if unexplained := card.add(name, ran.left, ran.differences) + card.texts.add(name, ran.left, ran.right):
                failures.append(f"{name}: {recording.failure(name, unexplained)}")
    assert not failures, "\n".join(failures)


def test_every_case_is_recorded():
    assert recording.outdated() == [], f"run `{recording.COMMAND}`"


def test_a_changed_case_is_not_compared_with_the_old_recording(monkeypatch):
    monkeypatch.setattr(recording, "fingerprint", lambda function: "changed")
    with recording.brokers("klamm") as klamm, pytest.raises(recording.Outdated, match=recording.COMMAND):
        recording.replay(klamm, SHORT_CASES[0])


def test_a_fingerprint_follows_what_a_case_uses(tmp_path, monkeypatch):
    monkeypatch.setattr(cases, "__path__", [*cases.__path__, str(tmp_path)])
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def of(case="def one(run): send(run)", helper="LIMIT = 1\ndef send(run): run.ask(LIMIT)\ndef other(): return 1"):
        (tmp_path / "made_helper.py").write_text(helper)
        (tmp_path / "made.py").write_text(f"from {cases.__name__}.made_helper import send\n{case}")
        importlib.invalidate_caches()
        monkeypatch.setattr(linecache, "cache", {})  # clearing it would lose the source of the generated codecs
        try:
            return importlib.reload(fingerprint).fingerprint(importlib.import_module(f"{cases.__name__}.made").one)
        finally:
            del sys.modules[f"{cases.__name__}.made"], sys.modules[f"{cases.__name__}.made_helper"]

    first = of()
    assert of('def one(run):\n    "A docstring."\n    send(run)  # and a comment\ndef two(run): pass') == first
    assert of(helper="LIMIT = 1\ndef send(run): run.ask(LIMIT)\ndef other(): return 2") == first
    assert of("def one(run): send(run); send(run)") != first
    assert of(helper="LIMIT = 2\ndef send(run): run.ask(LIMIT)") != first
