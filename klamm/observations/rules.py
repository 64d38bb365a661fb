"""Runs all rules on the facts of a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.observations.commits import commits_by_group, commits_too_low
from klamm.observations.keys import keys_in_two_partitions
from klamm.observations.producers import producers_per_message
from klamm.observations.resumes import resumes_too_high

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.observations.facts import Facts, Observation

_EACH_KIND_MAX: Final = 10
"""The maximum number of observations from each rule. More would only repeat the same advice."""


def observe(facts: Facts, now_s: float) -> Operation[list[Observation]]:
    """Apply all rules to the merged facts of all brokers. A rule reads from the cluster only to confirm a match."""
    groups = yield from commits_by_group(facts)
    kinds = [
        (yield from producers_per_message(facts)),
        (yield from commits_too_low(facts, groups, now_s)),
        (yield from resumes_too_high(facts, groups)),
        (yield from keys_in_two_partitions(facts)),
    ]
    return [observation for kind in kinds for observation in kind[:_EACH_KIND_MAX]]
