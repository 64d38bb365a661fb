"""Hands out producer ids from blocks that the controller allocates (KIP-730)."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.allocate_producer_ids import AllocateProducerIdsRequest, AllocateProducerIdsResponse
from klamm.server.network.controller_wait import ControllerWait

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.runtime.reply import Reply
    from klamm.server.broker_lifecycle import BrokerLifecycle
    from klamm.server.network.controller_channel import ControllerChannel

log = logging.getLogger(__name__)

R = TypeVar("R")

_BLOCK: Final = "a block of ids"
_PREFETCH_BELOW: Final = 100
"""The number of remaining ids at which the next block is requested. It is a tenth of the block size."""


class ProducerIds:
    """A broker's supply of producer ids. Every id is unique in the cluster, even across restarts."""

    def __init__(self, broker_id: int, controller: ControllerChannel, lifecycle: BrokerLifecycle) -> None:
        self._broker_id = broker_id
        self._controller = controller
        self._lifecycle = lifecycle
        self._ids = range(0)
        self._next_ids = range(0)
        """The prefetched next block."""
        self._is_allocating = False
        self._wait = ControllerWait(controller)

    def when_available(self, respond: Callable[[], R]) -> R | Reply[R]:
        """Call `respond` once an id is available, or after a short timeout."""
        if not self._ids and not self._next_ids:
            self._allocate()
        return self._wait.respond(() if self._ids or self._next_ids else (_BLOCK,), respond)

    def next(self) -> int:
        """Return an unused producer id. Raises KafkaError (COORDINATOR_LOAD_IN_PROGRESS) while none is available.

        Kafka uses this error code because producers older than 3.4 treat most other retriable errors as fatal.
        """
        if not self._ids:
            self._ids, self._next_ids = self._next_ids, self._ids
        if len(self._ids) <= _PREFETCH_BELOW and not self._next_ids:
            self._allocate()
        if not self._ids:
            raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS, "waiting for a block of producer ids")
        producer_id = self._ids[0]
        self._ids = self._ids[1:]
        return producer_id

    def _allocate(self) -> None:
        if not self._is_allocating:
            self._is_allocating = True
            request = AllocateProducerIdsRequest(broker_id=self._broker_id, broker_epoch=self._lifecycle.broker_epoch)
            self._controller.send(request).then(self._allocated)

    def _allocated(self, result: Message | Exception) -> None:
        self._is_allocating = False
        self._wait.set_available(not isinstance(result, Exception))
        if isinstance(result, Exception):
            log.warning("no response to the allocation of producer ids: %s", result)
            return
        assert isinstance(result, AllocateProducerIdsResponse)
        if result.error_code == errors.NONE:
            self._next_ids = range(result.producer_id_start, result.producer_id_start + result.producer_id_len)
        else:
            log.warning("cannot allocate producer ids: %s", errors.name_of(result.error_code))
        self._wait.settle(lambda _: True)
