"""Expects a finding by its kind, so that a test does not depend on its wording."""

import warnings
from contextlib import contextmanager

import pytest

from klamm.testing import ControlError, KlammWarning


@contextmanager
def finds(kind, *facts):
    """Expect a warning of this kind, whose text has the `facts`, such as a topic's name."""
    with pytest.warns(KlammWarning) as caught:
        warnings.simplefilter("ignore", ResourceWarning)  # an earlier test's garbage can be collected at any time
        yield caught
    found = [(getattr(each.message, "kind", ""), str(each.message)) for each in caught]
    assert any(name == str(kind) and all(fact in text for fact in facts) for name, text in found), found


@contextmanager
def fails_with(kind, *facts):
    """Expect that a warning of this kind is raised as an error."""
    with pytest.raises(KlammWarning) as raised:
        yield
    assert raised.value.kind == str(kind) and all(fact in str(raised.value) for fact in facts), raised.value


@contextmanager
def stops(kind, *facts):
    """Expect that a finding of this kind fails a control, or the end of a test."""
    with pytest.raises((AssertionError, ControlError)) as raised:
        yield
    assert all(fact in str(raised.value) for fact in (f'allow=["{kind}"]', *facts)), raised.value
