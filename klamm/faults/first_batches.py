"""Keeps an injected error from losing the first batch of an idempotent producer.

A broker accepts any sequence number from a producer that it does not know yet. If a rule refused only the first batch,
the broker would store the next one, and then reject the retry, which librdkafka reports as a success. A real error
lasts longer than one request, so the batches that are already on their way get it too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.faults.items import Item, topic_of
from klamm.kproto.batch_header import complete_headers
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Container, Mapping

    from klamm.faults.rules import Rule
    from klamm.kproto.message_summary import TopicLookup

_BEHIND_MAX: Final = 4
"""An idempotent producer has at most five batches of a partition on their way."""
_KEPT_MAX: Final = 10_000


class Sequence(NamedTuple):
    producer_id: int
    epoch: int
    first: int


class _Refusal(NamedTuple):
    rule: Rule
    batch: Sequence
    behind: int = 0


def sequences_of(produce: Any, names: TopicLookup) -> dict[Item, Sequence]:
    """Return the sequence of each idempotent batch in a Produce request."""
    sequences = {}
    for topic in produce.topic_data:
        for row in topic.partition_data:
            header = next(complete_headers(row.records or b""), None)
            if header is not None and header.producer_id >= 0:
                item = Item(None, produce.transactional_id or None, topic_of(topic, names), row.index)
                sequences[item] = Sequence(header.producer_id, header.producer_epoch, header.base_sequence)
    return sequences


class FirstBatches:
    """The first batches that a rule has refused, until their retry arrives."""

    def __init__(self) -> None:
        self.refused: dict[tuple[int, Item], _Refusal] = {}

    def note_refusal(self, connection_id: int, item: Item, batch: Sequence, rule: Rule) -> None:
        if batch.first == 0 and len(self.refused) < _KEPT_MAX:
            self.refused[connection_id, item] = _Refusal(rule, batch)

    def take_behind(self, connection_id: int, batches: Mapping[Item, Sequence]) -> dict[Item, Rule]:
        """Return the batches of a request that follow a refused one, each with the rule that has refused that."""
        behind = {}
        for item, batch in batches.items():
            refusal = self.refused.pop((connection_id, item), None)
            if refusal is not None and batch.first > 0 and batch._replace(first=0) == refusal.batch:
                behind[item] = refusal.rule
                if refusal.behind + 1 < _BEHIND_MAX:
                    self.refused[connection_id, item] = refusal._replace(behind=refusal.behind + 1)
        return behind

    def keep_only(self, rules: Container[Rule]) -> None:
        """Forget the refusals of removed rules, because their retries are no longer seen."""
        self.refused = {key: each for key, each in self.refused.items() if each.rule in rules}
