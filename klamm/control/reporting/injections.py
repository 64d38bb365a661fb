"""Finds the errors that fault rules have injected, because the broker can return the same error codes by itself."""

from __future__ import annotations

from collections import deque
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

from klamm.control.tracking.failure_rows import ErrorResponse
from klamm.kproto.apis import APIS
from klamm.kproto.errors import name_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.control.disruptions.fault_ledger import FaultLedger
    from klamm.control.engine_interface import ReportRow
    from klamm.faults.rules import Rule

_SKEW_MS: Final = 2
"""A hit precedes its response, but the two times may come from different processes."""


def mark_injected(rows: Sequence[ReportRow], ledger: FaultLedger, since_ms: int) -> list[ReportRow]:
    """Return copies of the rows, in which `injected` has the names of the injected errors.

    Each hit of a rule accounts for one row: the next one with the rule's error, API and client.
    """
    marked: list[ReportRow] = [{**row, "injected": set()} for row in rows]
    forgotten_ms = ledger.hits[0].time if len(ledger.hits) == ledger.hits.maxlen else 0
    for rule in ledger.known.values():
        if not rule.error or not rule.applied or rule.registry is not None or rule.followers is not None:
            continue
        hits = deque(hit.time for hit in ledger.hits if hit.time >= since_ms and hit.rule_id == rule.id)
        for row in (row for row in marked if _matches(rule, row)):
            if row["time"] < forgotten_ms:  # the ledger no longer has its hit
                row["injected"].add(name_of(rule.error))
            elif hits and hits[0] <= row["time"] + _SKEW_MS:
                hits.popleft()
                row["injected"].add(name_of(rule.error))
    return marked


def _matches(rule: Rule, row: ReportRow) -> bool:
    if not isinstance(facts := row["facts"], ErrorResponse) or name_of(rule.error) in row["injected"]:
        return False
    return (
        any(each.name == name_of(rule.error) for each in facts.errors)
        and (rule.api_keys is None or any(APIS[key].name == row["api"] for key in rule.api_keys))
        and (rule.nodes is None or row["node"] in rule.nodes)
        and fnmatchcase(row["client_id"] or "", rule.client_id or "*")
    )
