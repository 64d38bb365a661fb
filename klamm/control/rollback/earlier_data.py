"""Notes what a data directory has at startup, so that a reset does not silently delete an earlier run's data."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.control.errors import CONFLICT, ControlError, NotYet
from klamm.control.rollback.former_topics import describe_definitions
from klamm.control.seed import Seed
from klamm.control.tracking.log_ends import current_ends, log_ends
from klamm.findings import Finding, Kind, in_test
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import uuid_text
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.control.rollback.former_topics import Definitions
    from klamm.runtime.steps import Work

_ELECTION_S: Final = 2.0
"""How long startup waits for the partitions' leaders. A cluster must also start if a partition stays offline."""
_NAMES_MAX: Final = 5


class EarlierData:
    """A cluster's singleton. It stays empty for a cluster in memory."""

    def __init__(self) -> None:
        self.topics: Definitions = {}
        self.offsets = Counter[str]()
        """How many offsets each topic had, by its id."""
        self.subjects: Collection[str] = ()


async def note_earlier_data(call: ControlCall) -> None:
    """Note the topics and subjects, before a seed adds its own. Their records then count for no test."""
    earlier, own = call.cluster.singleton(EarlierData), call.cluster.scopes.own
    earlier.topics = await call.retry(partial(call.run_on_any_broker, _definitions))
    if not earlier.topics:
        return
    try:
        async with asyncio.timeout(_ELECTION_S * call.cluster.slowness):
            own.starts = await call.run_on_any_broker(log_ends)
    except (TimeoutError, KafkaError):
        own.starts = await current_ends(call)
    for log, end in own.starts.items():
        earlier.offsets[uuid_text(log.topic_id)] += end
    if any(topic.name == SCHEMAS_TOPIC for topic in earlier.topics.values()):
        waiting = call.cluster.new_call(_ELECTION_S)
        earlier.subjects = [SCHEMAS_TOPIC]  # without a registry to ask, the whole topic counts
        with contextlib.suppress(TimeoutError, ControlError):
            earlier.subjects = await waiting.retry(partial(waiting.run_on_any_broker, _subjects))


async def protect_earlier_data(call: ControlCall, *, keeps_topics: bool) -> None:
    """Raise ControlError if a reset would delete an earlier run's data, unless the user has allowed that."""
    earlier = call.cluster.singleton(EarlierData)
    if earlier.topics and Kind.EARLIER_DATA not in call.allowed:
        existing = await call.retry(partial(call.run_on_any_broker, _definitions))
        if finding := judge_reset(earlier, existing, call.cluster.seed or Seed(), keeps_topics=keeps_topics):
            raise ControlError(CONFLICT, in_test(finding), prefix="reset ")


def judge_reset(earlier: EarlierData, existing: Definitions, seed: Seed, *, keeps_topics: bool) -> Finding | None:
    """Name what a reset would delete of `earlier`, and the seed would not create again."""
    remaining = {key: topic.name for key, topic in earlier.topics.items() if key in existing}
    declared = {topic.name for topic in seed.topics}
    topics = [
        name
        for key, name in remaining.items()
        if name != SCHEMAS_TOPIC
        and (earlier.offsets[key] > len(seed.records.get(name, ())) or not (keeps_topics or name in declared))
    ]
    subjects = set(earlier.subjects).difference(seed.subjects) if SCHEMAS_TOPIC in remaining.values() else ()
    lost: Mapping[str, Collection[str]] = {"topic": topics, "subject": subjects}
    parts = [f"{counted(len(names), kind)} ({_listed(names)})" for kind, names in lost.items() if names]
    if not parts:
        return None
    text = f"would delete data that the data directory had at startup, and that is not declared: {' and '.join(parts)}"
    return Finding(Kind.EARLIER_DATA, text)


def _listed(names: Collection[str]) -> str:
    return ", ".join(sorted(names)[:_NAMES_MAX]) + (", ..." if len(names) > _NAMES_MAX else "")


def _definitions(context: NodeContext) -> Work[Definitions]:
    return context.run(describe_definitions())


def _subjects(context: NodeContext) -> Work[list[str]]:
    from klamm.control.record_decoding import schemas_of
    from klamm.schemas.lookup import NoSchemaError

    try:
        return list((yield from schemas_of(context).ask("/subjects")))
    except NoSchemaError as error:
        raise NotYet(f"the Schema Registry is not available: {error}") from None
