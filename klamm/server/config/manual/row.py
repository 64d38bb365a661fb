"""Defines `Row`, which documents one setting, and the helpers that build tables of rows."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal

from klamm.tuples import NamedTuple

EFFECTIVE: Final = "effective"
REFUSED: Final = "refused"
NO_EFFECT: Final = "no effect"


class Row(NamedTuple):
    """The documentation of one setting: a description, and its effect in klamm.

    `reason` says why the setting is refused or has no effect. For an effective setting, it says how klamm differs from
    Kafka, if it does.

    `is_live` is true if changes apply while the node runs. Other settings are read at startup, and only from the node's
    own configuration: the file, the environment or the command line.
    """

    sentence: str
    state: Literal["effective", "refused", "no effect"]
    reason: str = ""
    is_live: bool = False
    remark: str = ""
    """A sentence for the settings page about a limit that Kafka has too."""
    is_harmless: bool = False
    """Whether no client can notice that the setting has no effect, so that it causes no warning."""


Rows = dict[str, Row]


def live(rows: Mapping[str, str], but: str = "") -> Rows:
    return {name: Row(sentence, EFFECTIVE, but, is_live=True) for name, sentence in rows.items()}


def at_start(rows: Mapping[str, str], but: str = "", remark: str = "") -> Rows:
    return {name: Row(sentence, EFFECTIVE, but, remark=remark) for name, sentence in rows.items()}


def refused(reason: str, rows: Mapping[str, str]) -> Rows:
    return {name: Row(sentence, REFUSED, reason) for name, sentence in rows.items()}


def no_effect(reason: str, rows: Mapping[str, str]) -> Rows:
    return {name: Row(sentence, NO_EFFECT, reason) for name, sentence in rows.items()}


def harmless(reason: str, rows: Mapping[str, str]) -> Rows:
    """Return rows for settings that only tune Kafka's threads, buffers or JMX."""
    return {name: Row(sentence, NO_EFFECT, reason, is_harmless=True) for name, sentence in rows.items()}


def table(*groups: Rows) -> Rows:
    rows = {name: row for group in groups for name, row in group.items()}
    assert len(rows) == sum(map(len, groups)), "a setting has two rows"
    return rows
