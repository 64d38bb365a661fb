"""Learns from the requests of a clean run how an application uses a dependency."""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.relay import Exchange

_LATE_WORK_MS: Final = 500
"""An application that commits before its work sends its last requests just after its last visible progress."""
_HTTP_1: Final = re.compile(rb"[A-Z]+ \S+ HTTP/1\.[01]\r\n")
_TLS_OR_HTTP_2: Final = (b"\x16\x03", b"PRI * HTTP/2")


class Protocol(Enum):
    OTHER = auto()
    HTTP_1 = auto()
    TLS_OR_HTTP_2 = auto()
    """It may carry HTTP, but klamm cannot respond in it."""


class Traffic(NamedTuple):
    """`per_record` and `per_part` count the requests for one input record, and for the whole later part."""

    per_record: int = 0
    per_part: int = 0
    is_polled: bool = False
    protocol: Protocol = Protocol.OTHER


def traffic_of(exchanges: Sequence[Exchange], *, since_ms: float, records: int, progressed_ms: float) -> Traffic:
    """Describe the traffic of an application at rest, which has got `records` input records since `since_ms`.

    `progressed_ms` is the time of its last commit, acknowledgement or write.
    """
    answered = [each for each in exchanges if each.response_ms is not None]
    if not answered:
        return Traffic()
    recent = [each for each in answered if each.time_ms >= since_ms]
    return Traffic(
        per_record=max(round(len(recent) / max(records, 1)), 1),
        per_part=len(recent),
        is_polled=any(each.time_ms > progressed_ms + _LATE_WORK_MS for each in answered),
        protocol=_protocol_of(answered[0].request),
    )


def _protocol_of(first_request: bytes) -> Protocol:
    if _HTTP_1.match(first_request):
        return Protocol.HTTP_1
    if first_request.startswith(_TLS_OR_HTTP_2):
        return Protocol.TLS_OR_HTTP_2
    return Protocol.OTHER
