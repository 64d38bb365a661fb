"""Defines the dump options, and the "facts" that a dump consists of. Each fact is one JSON object.

Every fact has the keys `fact` (its kind) and `file` (the path). docs/reference/log-tools.md lists the fields of each
kind. The values, their order and their names are those of kafka-dump-log, except that the names are in snake_case.
Damage is reported as facts too (see `DAMAGE`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

Fact: TypeAlias = dict[str, Any]
Facts: TypeAlias = Iterator[Fact]

DAMAGE: Final = frozenset(
    {
        "damage",
        "trailing_bytes",
        "index_mismatch",
        "time_index_mismatch",
        "time_index_out_of_order",
        "time_index_offset_not_found",
    }
)
"""The kinds of facts that always mean damage.

Facts of some other kinds mean damage depending on their fields (see `is_damage`).
"""


@dataclass(frozen=True)
class DumpOptions:
    """What to dump. The names are those of kafka-dump-log's options."""

    decoder: str | None = None
    """The name of the record decoder.

    If it is None and the topic is an internal one, the decoder is chosen by the topic name.
    """
    is_decoder_guessed: bool = True
    deep_iteration: bool = False
    print_data_log: bool = False
    skip_record_metadata: bool = False
    verify_index_only: bool = False
    index_sanity_check: bool = False
    max_bytes: int | None = None
    progress: Callable[[int], None] | None = None
    """Called with the number of bytes read."""


def is_damage(fact: Fact) -> bool:
    """Return whether a fact reports damage to the file."""
    return (
        fact["fact"] in DAMAGE
        or (fact["fact"] == "batch" and not fact["is_valid"])
        or (fact["fact"] == "sanity" and not fact["is_sane"])
        or is_odd_control(fact)
    )


def is_odd_control(fact: Fact) -> bool:
    """Return whether a fact describes an unreadable control record.

    An unreadable control record counts as damage to the file, whereas an unreadable data record does not.
    """
    return fact["fact"] == "record" and "error" in fact and "key" not in fact


def damage(path: str, message: str, **where: int) -> Fact:
    """Build the fact for a file that cannot be read, or not completely."""
    return {"fact": "damage", "file": path, **where, "message": message}
