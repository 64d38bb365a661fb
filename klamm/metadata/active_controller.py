"""The active controller, which runs on the quorum leader. It runs commands, and sends their responses after the commit.

It is created once all records of earlier epochs are committed, and discarded when its epoch ends. The next leader then
keeps or truncates any uncommitted records.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, info
from klamm.kproto.formats.metadata_records import NoOpRecord
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision, Driver, SetTimer
from klamm.metadata.controller.activation import activate
from klamm.metadata.controller.commands import Command, CommandQueue
from klamm.metadata.controller.controller import Controller, ControllerSettings
from klamm.metadata.controller.requests import DECISIONS, DIRECT_DECISIONS
from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.controller.config_changes import ConfigRules
    from klamm.metadata.image.cluster import ControllerRegistration
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.metadata.metadata_log import MetadataLog
    from klamm.runtime.entropy import Entropy
    from klamm.runtime.runtime import Runtime

R = TypeVar("R")


class LeaderLog:
    """Adapts the metadata log to `RecordLog` for one leader epoch. `metadata_version` selects the record versions."""

    def __init__(self, log: MetadataLog, metadata_version: Callable[[], int]) -> None:
        self._log = log
        self._metadata_version = metadata_version
        self._callbacks: list[Callable[[int], None]] = []

    @property
    def high_watermark(self) -> int:
        return self._log.high_watermark

    def on_commit(self, callback: Callable[[int], None]) -> None:
        self._callbacks.append(callback)

    def append(self, records: Sequence[Message]) -> int:
        return self._log.append(records, self._metadata_version())

    def committed(self, high_watermark: int) -> None:
        for callback in self._callbacks:
            callback(high_watermark)


class QuorumLevel:
    """Implements `QuorumVersion`: reads and raises the level of kraft.version, which is stored in the quorum's control
    records.
    """

    def __init__(self, log: MetadataLog) -> None:
        self._log = log

    @property
    def kraft_version(self) -> int:
        return self._log.raft.kraft_version

    def upgrade_kraft_version(self, kraft_version: int, validate_only: bool) -> None:
        """Ask the Raft leader to raise kraft.version, or only to check whether it could be raised if `validate_only` is
        true. Raises KafkaError.
        """
        from klamm.metadata.raft.replica_events import UpgradeKRaftVersion

        self._log.step(UpgradeKRaftVersion(self._log.raft.epoch, kraft_version, validate_only))


class Activation(NamedTuple):
    """The data from which a new active controller builds its first records (see `activate`).

    `registration` is this controller's own registration. `is_first` is True if this process is starting up as the only
    voter.
    """

    bootstrap: Sequence[Message]
    is_transaction_open: bool
    min_insync_replicas: str
    registration: ControllerRegistration
    is_first: bool


class ActiveController:
    """The active controller for one leader epoch.

    For each committed batch, it calls `publish(delta, image)` before it sends the responses that were waiting for that
    batch.
    """

    def __init__(
        self,
        log: MetadataLog,
        image: MetadataImage,
        settings: ControllerSettings,
        rules: ConfigRules,
        runtime: Runtime,
        entropy: Entropy,
        publish: Callable[[MetadataDelta, MetadataImage], None],
    ) -> None:
        self._log = log
        self._publish = publish
        self._clock, self._tokens = runtime.clock, settings.tokens
        self._uncommitted: deque[tuple[int, MetadataDelta, MetadataImage]] = deque()
        self._leader_log = LeaderLog(log, lambda: self.controller.state().metadata_version)
        self.controller = Controller(settings, image, rules, lambda: log.end_offset, entropy, QuorumLevel(log))
        self._driver: Driver[Message] = Driver(
            self.controller, self._leader_log, runtime.clock, log.end_offset, applied=self._seal
        )
        self._commands = CommandQueue(self._driver, runtime.steps)
        self.command_times = self._commands.times

    def begin(self, activation: Activation, max_idle_interval_ms: float) -> Reply[None] | None:
        """Write the first records, and start the timers. Raises KafkaError."""
        controller, tokens = self.controller, self._tokens

        def first_command() -> Decision[None, Message]:
            timers = list(controller.on_leadership())
            if max_idle_interval_ms > 0:
                timers.append(SetTimer("no-op", max_idle_interval_ms, no_op))
            if tokens.secret_key is not None:
                timers.append(SetTimer("tokens", tokens.check_interval_ms, remove_tokens))
            return Decision(None, (), timers)

        def no_op() -> Decision[None, Message]:
            """Write a no-op record, which shows that the controller is alive.

            As in Kafka, this repeats every `metadata.max.idle.interval.ms`.
            """
            return Decision(None, [NoOpRecord()], [SetTimer("no-op", max_idle_interval_ms, no_op)])

        def remove_tokens() -> Decision[None, Message]:
            records = controller.tokens.sweep(self._clock.time_ms())
            return Decision(None, records, [SetTimer("tokens", tokens.check_interval_ms, remove_tokens)])

        self._driver.execute(
            lambda: activate(
                controller.state(), activation.bootstrap, activation.is_transaction_open, activation.min_insync_replicas
            )
        )
        self.execute(lambda: controller.controllers.register_own(activation.registration))
        if activation.is_first:  # in later epochs, the broker in this process is alive
            self.execute(controller.brokers.fence_dead_local)
        return self.execute(first_command)

    def submit(self, request: Message, is_direct: bool = False) -> Message | Reply[Message]:
        """Handle a controller request.

        The response waits for the commit. Raises KafkaError if the whole request fails.
        """
        decide = (DIRECT_DECISIONS if is_direct else DECISIONS).get(type(request).__schema__.key)
        if decide is None:
            raise KafkaError(errors.UNSUPPORTED_VERSION, f"the controller does not serve {type(request).__name__}")
        response: Message | Reply[Message] = self.execute(lambda: decide(self.controller, request))
        return response

    def execute(self, command: Command[R]) -> R | Reply[R]:
        """Run a command. Raises KafkaError."""
        return self._commands.execute(command)

    def committed(self, high_watermark: int) -> None:
        """Publish the newly committed batches, then send their responses."""
        uncommitted = self._uncommitted
        while uncommitted:
            end_offset, delta, image = uncommitted[0]
            if end_offset > high_watermark:
                break
            uncommitted.popleft()
            self._publish(delta, image)
        self._leader_log.committed(high_watermark)

    def close(self) -> None:
        """Stop at the end of the epoch. Pending commands fail with NOT_CONTROLLER."""
        self._uncommitted.clear()
        self._driver.close(errors.NOT_CONTROLLER)

    def _seal(self) -> None:
        end_offset = self._log.end_offset
        sealed = self.controller.seal(end_offset - 1, self._log.raft.epoch)
        if sealed is not None:
            self._uncommitted.append((end_offset, *sealed))


def not_controller() -> KafkaError:
    """Return the NOT_CONTROLLER error, for a node that is not the active controller."""
    return KafkaError(errors.NOT_CONTROLLER, info(errors.NOT_CONTROLLER).message)
