"""The facts in the dump of a file, one JSON object each, and the options for them.

Every fact has `fact`, its kind, and `file`, the path; docs/guides/log-tools.md lists the fields of every kind. Numbers,
order and names are those of kafka-dump-log, with names in snake_case. Damage is a fact too (`DAMAGE`).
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
"""Kinds of facts that report damage. An invalid batch and an index that is not sane do so, too."""


@dataclass(frozen=True)
class DumpOptions:
    """What to dump. The names are those of kafka-dump-log's options."""

    decoder: str | None = None
    """None: depends on the name of the topic, for internal topics."""
    is_decoder_guessed: bool = True
    deep_iteration: bool = False
    print_data_log: bool = False
    skip_record_metadata: bool = False
    verify_index_only: bool = False
    index_sanity_check: bool = False
    max_bytes: int | None = None
    progress: Callable[[int], None] | None = None
    """Called with the number of read bytes."""


def is_damage(fact: Fact) -> bool:
    """Whether the fact reports damage of the file."""
    return (
        fact["fact"] in DAMAGE
        or (fact["fact"] == "batch" and not fact["is_valid"])
        or (fact["fact"] == "sanity" and not fact["is_sane"])
        or is_odd_control(fact)
    )


def is_odd_control(fact: Fact) -> bool:
    """Whether the fact is an unreadable control record. Other records may contain anything."""
    return fact["fact"] == "record" and "error" in fact and "key" not in fact


def damage(path: str, message: str, **where: int) -> Fact:
    """A file that cannot be read, or not to its end, and the reason."""
    return {"fact": "damage", "file": path, **where, "message": message}
