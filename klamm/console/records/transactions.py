"""Looks up whether transactional records that a page shows as pending have since been committed or aborted."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any, Final

from klamm.client.reading import fetch_marked
from klamm.console.errors import ConsoleError
from klamm.console.parameters import Parameters

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.runtime.steps import Work

OFFSETS_MAX: Final = 500
_FETCH_BYTES: Final = 64 * 1024


def outcomes(cluster: Cluster, parameters: Parameters) -> Work[dict[str, Any]]:
    """Sort offsets of a partition into committed and aborted ones. Offsets that are still pending are omitted."""
    name, index = parameters.text("topic"), parameters.number("partition")
    cluster.topic(name, index)
    texts = parameters.text("offsets").split(",")
    if len(texts) > OFFSETS_MAX:
        raise ConsoleError(400, f"offsets has more than {OFFSETS_MAX} numbers")
    left = deque(sorted({Parameters({"offsets": text}).number("offsets") for text in texts}))
    result: dict[str, list[int]] = {"committed": [], "aborted": []}
    while left:
        first = left[0]
        fetched = yield from cluster.run(fetch_marked((name, index), first, _FETCH_BYTES))
        if not fetched.is_stable:
            break
        for batch, state in fetched.batches():
            while left and left[0] < batch.next_offset:
                offset = left.popleft()
                if offset >= batch.base_offset and not batch.is_control:
                    result[state or "committed"].append(offset)
        if left and left[0] == first:  # the offset is not in the log
            left.popleft()
    return result
