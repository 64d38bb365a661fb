"""Reads and adds to a cluster's history as typed data. The public controls have only texts and dictionaries."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from klamm.control.reporting.report import timeline_entries
from klamm.control.requests.listing import request_facts
from klamm.control.tracking.timeline import Entry, Event, note

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.testing import Cluster


def timeline_of(cluster: Cluster) -> list[Entry]:
    entries: list[Entry] = cluster._control("report", timeline_entries, timeout=0)
    return entries


def requests_of(cluster: Cluster, api: str, *, since: float | None = None) -> list[Request]:
    """Return the requests of the APIs that match the pattern `api`, oldest first."""
    requests: list[Request] = cluster._control("requests", request_facts, api=api, since=since)[0]
    return requests


def add_event(cluster: Cluster, event: Event, text: str) -> None:
    cluster._control("note", partial(note, event=event), text=text)
