"""Runs the check for one write: collects the facts, and reports each kind of finding once."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.client.key_placement import TELLING_KEYS, KeyPlacement
from klamm.client.operation import ReadClock
from klamm.client.partitioners import HASHES, JAVA
from klamm.client.permissions import MAY_DESCRIBE_CONFIGS, MAY_READ, with_permissions
from klamm.findings import Finding, Kind
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.record_tools.write_check import target_queries
from klamm.record_tools.write_check.choices import learn_partitioner, partitions_fit
from klamm.record_tools.write_check.facts import InputFacts, SchemaTag, TargetFacts, TopicSettings, WritePlan
from klamm.record_tools.write_check.verdicts import judge, judge_schemas
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.client.producing import NewRecord
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

R = TypeVar("R")

_FAILURES: Final = (KafkaError, ProtocolError, OSError, ValueError)
_BUDGET_MS: Final = 2000
"""No further lookup begins once the earlier ones have taken this long, so a frozen broker costs only one timeout."""
_OWN_SAMPLES: Final = 4
"""How many of a dump's records are looked for in a topic of their source's name. Each costs a fetch."""


class TargetRegistry(NamedTuple):
    """`schemas` is None if the cluster has no Schema Registry, or if it `is_unknown`."""

    schemas: Schemas | None = None
    is_unknown: bool = False


class WriteCheck:
    """Checks the records for one topic. Call `before_writing` with each chunk of them, and enforce its findings.

    To judge an input as a whole, pass all chunks before the first is sent. Memory does not grow with them.

    - `run` runs a lookup. It should not retry, and should use connections that a test does not observe.
    - `advice` has the remedy for some kinds of findings, with the placeholder `{topic}`.
    - `find_registry` is called once, and only if records have schema ids.
    - `records` takes further facts, such as where a dump's records come from.
    - `partitioner` is the one for the producer. If the plan names none, it is learned when the first key arrives.
    - `late_partitioner` is set if a later key needs another one to reach its partition. That is also a finding.

    A lookup never fails the write, and is left out if the user lacks its permission, because a denial is audited.
    """

    def __init__(
        self,
        plan: WritePlan,
        run: Callable[[Operation[Any]], Work[Any]],
        advice: Mapping[Kind, str],
        find_registry: Callable[[], TargetRegistry] = TargetRegistry,
    ) -> None:
        self._plan, self._run, self._advice, self._find_registry = plan, run, advice, find_registry
        self.records = InputFacts(plan)
        self.target = TargetFacts()
        self.partitioner = plan.partitioner if plan.partitioner in HASHES else JAVA
        self._has_partitioner = plan.partitioner in HASHES
        self.late_partitioner = ""
        self._spent_ms = 0.0
        self._permissions: int | None = None
        self._registry: TargetRegistry | None = None
        self._asked_tags: set[tuple[SchemaTag, bool]] = set()
        """Each tag with its `may_be_chance`, because later records can settle that."""
        self._reported: set[Kind] = set()

    def before_writing(self, records: Sequence[NewRecord], now_ms: int) -> Work[list[Finding]]:
        """Add the next records, and return the first finding of each kind that is new."""
        yield from self.records.add_records(records)
        yield from self._ask_topic()
        if self.records.schema_uses:
            yield from self._ask_about_schemas()
        self._learn_partitioner()
        judged, findings = judge(self._plan, self.partitioner, self.records, self.target, now_ms), []
        if self.late_partitioner:
            text = (
                f"a key has records in {self._plan.topic} where the partitioner {self.late_partitioner} puts it, "
                f"but earlier keys of the input were placed by {self.partitioner}"
            )
            judged.append(Finding(Kind.KEY_PLACEMENT, text))
        for kind, text in judged:
            if kind not in self._reported:
                self._reported.add(kind)
                advice = self._advice.get(kind, "").format(topic=self._plan.topic)
                findings.append(Finding(kind, f"{text}. {advice}" if advice else text))
        return findings

    def partitions_fit(self, records: Sequence[NewRecord]) -> Work[bool]:
        """Add the next records of a dump, and return whether all so far may keep the partitions that they have."""
        source = self.records.source_keys
        yield from self.records.add_source_places(records)
        if not source.key_count:
            return source.highest_index < source.partition_count
        return partitions_fit(source, (yield from self._placement()))

    def recent_messages(self, part: str) -> Work[set[str]]:
        """Return the Protobuf messages of the topic's last keys or values. None are found if klamm cannot look."""
        schemas, tags = self._schemas(), (yield from self._recent_tags())
        with suppress(*_FAILURES):
            if schemas is not None:
                return (yield from target_queries.messages_in(schemas, self._plan.topic, part, tags))
        return set()

    def _learn_partitioner(self) -> None:
        placement, keys = self.target.placement, self.records.hashed_keys
        if self._plan.partitioner in HASHES or placement is None or not keys:
            return
        if not self._has_partitioner:
            self.partitioner = learn_partitioner(placement, self.records.source_keys, keys)
            self._has_partitioner = True
        elif placement.key_count < TELLING_KEYS and placement.moves_any(self.partitioner, keys):
            learned = learn_partitioner(placement, self.records.source_keys, keys)
            if not placement.moves_any(learned, keys):
                self.late_partitioner = learned

    def _ask_topic(self) -> Work[None]:
        records, target = self.records, self.target
        topic = self._plan.topic
        if records.oldest_ms is not None and target.settings is None:
            is_permitted = yield from self._is_permitted(MAY_DESCRIBE_CONFIGS)
            target.settings = TopicSettings()
            if is_permitted:
                target.settings = yield from self._ask(target_queries.topic_settings(topic), target.settings)
        if records.first_own and target.has_own_record is None:
            target.has_own_record = False
            if (yield from self._has_readable_records()):
                # Retention and compaction delete a partition's first records, so its last ones tell more.
                pairs = zip(records.last_own.values(), records.first_own.values(), strict=True)
                samples = [each for pair in pairs for each in pair][:_OWN_SAMPLES]
                target.has_own_record = yield from self._ask(target_queries.has_any(topic, samples), False)
        if records.hashed_keys or records.kept_keys.key_count:
            yield from self._placement()

    def _placement(self) -> Work[KeyPlacement]:
        target, topic, count = self.target, self._plan.topic, self._plan.partition_count
        if target.placement is None:
            target.placement = KeyPlacement(topic, count)
            if (yield from self._has_readable_records()):
                target.placement = yield from self._ask(target_queries.recent_keys(topic, count), target.placement)
        return target.placement

    def _schemas(self) -> Schemas | None:
        if self._registry is None:
            self._registry = self._find_registry()
            self.target.is_registry_unknown = self._registry.is_unknown
        return self._registry.schemas

    def _recent_tags(self) -> Work[target_queries.Tags]:
        if self.target.recent_tags is None:
            self.target.recent_tags = {}
            if (yield from self._has_readable_records()):
                lookup = target_queries.recent_tags(self._plan.topic, self._plan.partition_count)
                self.target.recent_tags = yield from self._ask(lookup, {})
        return self.target.recent_tags

    def _ask_about_schemas(self) -> Work[None]:
        records, target, topic, schemas = self.records, self.target, self._plan.topic, self._schemas()
        for tag, use in records.schema_uses.items():
            if schemas is None or (tag, use.may_be_chance) in self._asked_tags:
                continue
            self._asked_tags.add((tag, use.may_be_chance))
            try:
                if not use.fingerprint and (yield from target_queries.has_subject(schemas, f"{topic}-{tag.part}")):
                    target.parts_with_subject.add(tag.part)
                if not use.is_long_key(tag.part) or tag.part in target.parts_with_subject:
                    target.registered[tag] = yield from target_queries.registered(schemas, topic, tag, use)
            except _FAILURES:
                schemas, self._registry = None, TargetRegistry()  # each further id would wait for it again
                target.is_registry_unknown = True
        # The target's own records can dispel a doubt about an id, so they are read only if there is one.
        if any(judge_schemas(self._plan, records, target)):
            yield from self._recent_tags()

    def _has_readable_records(self) -> Work[bool]:
        return not self._plan.is_empty and (yield from self._is_permitted(MAY_READ))

    def _is_permitted(self, permission: int) -> Work[bool]:
        if self._permissions is None:
            described = yield from self._ask(with_permissions(self._plan.topic), None)
            self._permissions = 0 if described is None else described.topic_authorized_operations
        return self._permissions < 0 or bool(self._permissions & permission)  # negative: the broker does not tell

    def _ask(self, operation: Operation[R], fallback: R) -> Work[R]:
        if self._spent_ms >= _BUDGET_MS:
            return fallback
        try:
            result: R = yield from self._run(self._timed(operation, fallback))
        except _FAILURES:  # such as a failure to connect, which the next lookup would wait for again
            self._spent_ms = _BUDGET_MS
            return fallback
        return result

    def _timed(self, operation: Operation[R], fallback: R) -> Operation[R]:
        start_ms, result = (yield ReadClock()), fallback
        with suppress(*_FAILURES):
            result = yield from operation
        self._spent_ms += (yield ReadClock()) - start_ms
        return result
