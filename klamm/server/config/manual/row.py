"""The row of a setting, and the groups in which the tables list them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal

from klamm.tuples import NamedTuple

EFFECTIVE: Final = "effective"
REFUSED: Final = "refused"
NO_EFFECT: Final = "no effect"


class Row(NamedTuple):
    """`reason`: why a setting is refused or has no effect; for an effective one, the difference to Kafka, if any.

    `is_live`: changes apply while the node runs. Other settings are read at the start, and only from the node's own
    configuration: file, environment or arguments.
    """

    sentence: str
    state: Literal["effective", "refused", "no effect"]
    reason: str = ""
    is_live: bool = False


Rows = dict[str, Row]


def live(rows: Mapping[str, str], but: str = "") -> Rows:
    return {name: Row(sentence, EFFECTIVE, but, is_live=True) for name, sentence in rows.items()}


def at_start(rows: Mapping[str, str], but: str = "") -> Rows:
    return {name: Row(sentence, EFFECTIVE, but) for name, sentence in rows.items()}


def refused(reason: str, rows: Mapping[str, str]) -> Rows:
    return {name: Row(sentence, REFUSED, reason) for name, sentence in rows.items()}


def no_effect(reason: str, rows: Mapping[str, str]) -> Rows:
    return {name: Row(sentence, NO_EFFECT, reason) for name, sentence in rows.items()}


def table(*groups: Rows) -> Rows:
    rows = {name: row for group in groups for name, row in group.items()}
    assert len(rows) == sum(map(len, groups)), "a setting has two rows"
    return rows
