"""Checks what a read_committed consumer finds in a compacted partition that a transactional producer has written."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from tests.sim.checks.history import Key, Violation
from tests.sim.clients.session import ABORTED, COMMITTED, Transaction

_SHARED_KEY = b"shared"


def key_of(value: bytes) -> bytes:
    """Give the first record of each batch its own key, so that it must stay. All other records replace each other."""
    return value if value.endswith(b".0") else _SHARED_KEY


def check_not_aborted(key: Key, transactions: Sequence[Transaction], found: Collection[bytes]) -> None:
    """Raise Violation if a record of an aborted transaction was found."""
    for each in transactions:
        if each.outcome == ABORTED and not each.may_be_forced and any(v in found for v in each.values.get(key, ())):
            raise Violation(f"K1: {each.name} was not committed, and its records are readable in {key}")


def check_kept(key: Key, transactions: Sequence[Transaction], found: Collection[bytes]) -> None:
    """Raise Violation if a committed record is missing, and no readable record has replaced it."""
    later_keys: set[bytes] = set()
    for each in reversed(transactions):
        for value in reversed(each.values.get(key, [])):
            if value in found:
                later_keys.add(key_of(value))
            elif each.outcome == COMMITTED and key_of(value) not in later_keys:
                raise Violation(f"K2: {value!r} was committed to {key}, and is neither there nor replaced")
