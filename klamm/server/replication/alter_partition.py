"""Sends ISR changes to the controller in AlterPartition requests, one request at a time for all partitions.

A change that gets no result is resent with the next request. `isr.py` decides how to handle each error.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, cast

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_partition import AlterPartitionRequest, AlterPartitionResponse

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.runtime.clock import Clock, Timer
    from klamm.server.network.controller_channel import ControllerClient
    from klamm.server.replication.isr import IsrChange
    from klamm.server.replication.partition import Partition

log = logging.getLogger(__name__)

RETRY_MS: Final = 50.0
Key = tuple[bytes, int]
"""Topic id and partition."""
Topic = AlterPartitionRequest.TopicData
Result = AlterPartitionResponse.TopicData.PartitionData


class AlterPartitionManager:
    """The queue of pending ISR changes, like Kafka's AlterPartitionManager.

    The callback `applied` is called after each response from the controller.
    """

    def __init__(
        self,
        controller: ControllerClient,
        clock: Clock,
        node_id: int,
        broker_epoch: Callable[[], int],
        applied: Callable[[], None],
    ) -> None:
        self._controller = controller
        self._clock = clock
        self._node_id = node_id
        self._broker_epoch = broker_epoch
        self._applied = applied
        self._pending: dict[Key, tuple[Partition, IsrChange]] = {}
        self._is_in_flight = False
        self._timer: Timer | None = None
        self._is_closed = False

    def propose(self, partition: Partition, change: IsrChange) -> None:
        """Send `change` with the next request.

        The change fails with OPERATION_NOT_ATTEMPTED if the partition already has a pending change.
        """
        key = partition.topic_id, partition.index
        assert partition.replication is not None
        if key in self._pending:
            partition.replication.refused(change, errors.OPERATION_NOT_ATTEMPTED)
            return
        self._pending[key] = partition, change
        # Send it in the next event loop iteration, batched with other changes from this one.
        self._send_after(0)

    def close(self) -> None:
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()

    def _send_after(self, delay_ms: float) -> None:
        if self._timer is None and not self._is_in_flight and not self._is_closed:
            self._timer = self._clock.call_later(delay_ms, self._send)

    def _send(self) -> None:
        self._timer = None
        # Drop changes that newer metadata has made obsolete.
        self._pending = {key: (p, change) for key, (p, change) in self._pending.items() if _is_current(p, change)}
        if self._is_in_flight or not self._pending or self._is_closed:
            return
        sent = dict(self._pending)
        topics: dict[bytes, Topic] = {}
        for (topic_id, index), (_, change) in sent.items():
            topic = topics.setdefault(topic_id, Topic(topic_id=topic_id, partitions=[]))
            isr = [Topic.PartitionData.BrokerState(broker_id=i, broker_epoch=epoch) for i, epoch in change.isr]
            topic.partitions.append(
                Topic.PartitionData(
                    partition_index=index,
                    leader_epoch=change.leader_epoch,
                    new_isr_with_epochs=isr,
                    leader_recovery_state=change.leader_recovery_state,
                    partition_epoch=change.partition_epoch,
                )
            )
        self._is_in_flight = True
        request = AlterPartitionRequest(
            broker_id=self._node_id, broker_epoch=self._broker_epoch(), topics=list(topics.values())
        )
        self._controller.send(request).then(lambda response: self._received(sent, response))

    def _received(self, sent: dict[Key, tuple[Partition, IsrChange]], response: Message | Exception) -> None:
        self._is_in_flight = False
        if self._is_closed:
            return
        code = errors.UNKNOWN_SERVER_ERROR
        if isinstance(response, AlterPartitionResponse):
            code = response.error_code
        elif isinstance(response, KafkaError):
            code = response.code
        if code:
            # No partition has a result. The retry has the broker's current epoch.
            log.info("cannot change the ISR of %d partitions, retrying: %s", len(sent), errors.name_of(code))
            self._send_after(RETRY_MS)
            return
        results = {
            (topic.topic_id, result.partition_index): result
            for topic in cast(AlterPartitionResponse, response).topics
            for result in topic.partitions
        }
        for key, (partition, change) in sent.items():
            result = results.get(key)
            if result is not None:
                del self._pending[key]
                try:
                    self._apply(partition, change, result)
                except Exception:
                    log.exception("cannot apply the new ISR of %s-%d", partition.topic, partition.index)
        if self._pending:
            is_retry = any(key in self._pending for key in sent)
            self._send_after(RETRY_MS if is_retry else 0)
        self._applied()

    def _apply(self, partition: Partition, change: IsrChange, result: Result) -> None:
        replication = partition.replication
        if replication is None:
            return
        name = f"{partition.topic}-{partition.index}"
        if result.error_code:
            isr = [broker_id for broker_id, _ in change.isr]
            log.info("cannot change the ISR of %s to %s: %s", name, isr, errors.name_of(result.error_code))
            if replication.refused(change, result.error_code):
                self._pending[partition.topic_id, partition.index] = partition, change
            partition.check_low_watermark()  # it may have waited for the replica that cannot join
            return
        if replication.altered(
            change, result.leader_epoch, result.partition_epoch, result.isr, result.leader_recovery_state
        ):
            log.info("changed the ISR of %s to %s", name, result.isr)
            partition.isr_changed()


def _is_current(partition: Partition, change: IsrChange) -> bool:
    return partition.replication is not None and partition.replication.is_under_way(change)
