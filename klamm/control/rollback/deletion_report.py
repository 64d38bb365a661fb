"""Reports what a `reset` or `restore` has deleted, and in which cluster."""

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall

log = logging.getLogger(__name__)

_NAMES_MAX: Final = 10


def report_deletion(
    call: ControlCall, control: str, besides: str = "", *, aborted: Collection[str] = (), **deleted: Collection[str]
) -> results.Deletion:
    """Log what a control has deleted, and return the same information as its result.

    `deleted` has the deleted names by kind, such as `topics`. `aborted` has the transactional ids of aborted
    transactions. An example of the text: "reset of cluster q1Sh has deleted 2 topics (orders, refunds) and 0 groups".
    """
    names = {kind: sorted(each) for kind, each in deleted.items()}
    parts = [_counted(kind, each) for kind, each in names.items()]
    if besides:
        parts.append(besides)
    text = f"{control} of cluster {call.cluster.cluster_id} has deleted {' and '.join(parts)}"
    if aborted:
        text += f", and has aborted {_counted('transactions', sorted(aborted))}, which fences the producers"
    log.info("%s", text)
    return {"cluster_id": call.cluster.cluster_id, "deleted": names, "text": text}


def _counted(kind: str, names: list[str]) -> str:
    count = f"{len(names)} {kind.removesuffix('s') if len(names) == 1 else kind}"
    more = ", ..." if len(names) > _NAMES_MAX else ""
    return f"{count} ({', '.join(names[:_NAMES_MAX])}{more})" if names else count
