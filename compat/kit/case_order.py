"""Decides in which order the cases run, and which of them may overlap."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase
from itertools import groupby
from typing import Final

_NEWER_GROUPS: Final = (
    "everyday.consumer_group", "everyday.current_consumer_member", "everyday.share_group",
    "consumer_groups.", "share_", "streams_", "dead_",
)  # fmt: skip
_RISKY: Final = (("odd_frames.",), ("random_requests.",), _NEWER_GROUPS)
"""The name prefixes of the cases that are most likely to bring a server down, most likely first."""

_INDEPENDENT: Final = (
    "everyday.*", "api_versions.*", "client_batches.*", "configs.describe_some", "consumer_groups.*", "fetch.*",
    "fetch_kinds.*", "groups.*", "list_offsets.*", "metadata.*", "offsets.*", "pending_offsets.*", "produce.*",
    "producers.*", "scenarios.*", "share_fetch.*", "share_groups.*", "streams_groups.*", "subscriptions.*", "topics.*",
    "transactions.*",
)  # fmt: skip
"""Name patterns for the test cases that may run concurrently, except for those in `_EXCEPT`.

These cases change only their own topics, groups and transactions.
"""
_EXCEPT: Final = (
    # These read or write the internal topics, which all groups and transactions share.
    "*.internal_topics", "transactions.offsets", "pending_offsets.wrong_commits",
    "groups.rejected_requests_to_new_groups", "metadata.describe_quorum",
)  # fmt: skip


def in_order(cases: Iterable[str]) -> list[list[str]]:
    """Split the cases into stages that run one after the other.

    The cases that are most likely to crash a server run last, so that a crash loses few results. Within a stage, the
    `everyday.*` cases come first.
    """
    ordered = sorted(cases, key=lambda case: (_risk(case), not case.startswith("everyday.")))
    return [list(stage) for _, stage in groupby(ordered, _risk)]


def may_overlap(case: str) -> bool:
    return any(fnmatchcase(case, one) for one in _INDEPENDENT) and not any(fnmatchcase(case, one) for one in _EXCEPT)


def _risk(case: str) -> list[bool]:
    return [case.startswith(prefixes) for prefixes in _RISKY]
