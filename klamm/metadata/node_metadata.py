"""The server's entry point to the metadata: this node's metadata image, the callbacks that receive its changes
(publishers), and the Raft quorum.

Every node reads the metadata log, and the quorum's leader is also the active controller. If the quorum has only one
voter, that voter has all committed records in its own log, so it elects itself at startup. If the log is empty, it then
writes the first records.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata import features
from klamm.metadata.active_controller import Activation, ActiveController, not_controller
from klamm.metadata.controller.controller import ControllerSettings
from klamm.metadata.controller.leadership import MIN_INSYNC_REPLICAS
from klamm.metadata.image.cluster import ControllerRegistration, Endpoint
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.loader import MetadataLoader, Publisher
from klamm.metadata.log_replay import LogReplay, ReplayedLog, log_batches
from klamm.metadata.metadata_log import MetadataLog
from klamm.metadata.node_start import (
    MetadataSettings,
    check_metadata_version,
    create_raft,
    read_bootstrap_records,
    read_election,
    read_log,
)
from klamm.metadata.raft.events import RoleChanged, Started
from klamm.metadata.raft.history import QuorumHistory
from klamm.metadata.raft.leader import Leader
from klamm.metadata.raft.roles import Role
from klamm.metadata.raft.voters import VoterEndpoint, VoterSet
from klamm.metadata.snapshots import MetadataSnapshots
from klamm.metadata.storage_format import Storage, StorageError
from klamm.runtime.reply import Reply
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.client.channel import Channels
    from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.metadata.controller.config_changes import ConfigRules
    from klamm.metadata.controller.delegation_tokens import TokenControl
    from klamm.metadata.raft.log_index import OffsetAndEpoch
    from klamm.metadata.replication import MetadataReplication
    from klamm.metadata.snapshot_file import Snapshot
    from klamm.runtime.entropy import Entropy

_logger = logging.getLogger(__name__)

R = TypeVar("R")

_RESIGN_TIMEOUT_MS = 2000.0
"""How long a controller that shuts down waits for another leader."""


class MetadataNode:
    """This node's replica of the metadata.

    The caller must open `log_dirs` before using this object, and close them afterwards.
    """

    def __init__(
        self,
        storage: Storage,
        settings: MetadataSettings,
        log_dirs: LogDirs,
        rules: ConfigRules,
        entropy: Entropy,
        channels: Channels,
    ) -> None:
        self.storage = storage
        self.active: ActiveController | None = None
        """The active controller if this node leads the quorum, and otherwise None."""
        self.incarnation_id = entropy.uuid()
        """A random id that changes with every startup."""
        self._settings = settings
        self._log_dirs = log_dirs
        self._rules = rules
        self._runtime, self._clock = log_dirs.runtime, log_dirs.runtime.clock
        self._entropy = entropy
        self._channels = channels
        self._loader = MetadataLoader()
        self._epoch_start: int | None = None
        self._failure_listener: Callable[[str], None] = lambda reason: _logger.critical("%s", reason)
        self._leader_listeners: list[Callable[[], None]] = []
        self._active_listeners: list[Callable[[], None]] = []
        self.is_caught_up = False
        """Whether this node has reached its leader's high watermark at least once."""
        self._moved: asyncio.Future[None] | None = None
        self._activated: Reply[None] | None = None
        self._has_started_alone = False
        self._replayed: ReplayedLog | None = None
        self._history = QuorumHistory()
        self._replication: MetadataReplication | None = None

    # -- startup and shutdown --

    @property
    def image(self) -> MetadataImage:
        """The committed metadata that this node has read. Replaced as a whole, never modified."""
        return self._loader.image

    @property
    def current_offset(self) -> int:
        """The offset of the last record in the image; -1 if it is empty."""
        return self.image.offset

    @property
    def is_alone(self) -> bool:
        """Whether this node is the only voter. Known after `replay`."""
        return self._history.voters.is_only(self.storage.node_id, self.storage.directory_id)

    @property
    def voter_ports(self) -> dict[str, int]:
        """This node's ports in the voter set, by listener name. Known after `replay`."""
        return {each.name: each.port for each in self._history.voters.endpoints(self.storage.node_id)}

    def replay(self) -> None:
        """Recover and read the log. `image` then has the metadata that is known to be committed.

        Raises StorageError, ProtocolError or OSError.
        """
        self._history = QuorumHistory(VoterSet.of(self._settings.static_voters))
        self._replayed = read_log(self.storage, self._settings, self._log_dirs, self._history)
        assert self._log_dirs.metadata_log is not None
        self._election = read_election(self._log_dirs.metadata_log)
        try:
            self._loader.start(self._replayed.replay)
        except ProtocolError as error:
            raise StorageError(str(error)) from None
        if self.is_alone:
            check_metadata_version(self.image, read_bootstrap_records(self._log_dirs, self._settings))

    def latest_image(self) -> MetadataImage:
        """Return the metadata at the end of this node's log, committed or not. Call this between `replay` and `start`.

        Raises ProtocolError or KafkaError.
        """
        log, replay = self._log_dirs.metadata_log, LogReplay(self.image)
        assert log is not None
        if self.is_alone:
            return self.image
        for batch in log_batches(log, replay.offset + 1):
            replay.add_batch(batch)
        return replay.build()

    def assume(self, image: MetadataImage) -> None:
        """Treat `image` as committed, for the checks of a node that will not be started. Raises StorageError."""
        try:
            self._loader.start(LogReplay(image))
        except ProtocolError as error:
            raise StorageError(str(error)) from None
        if image.features:
            check_metadata_version(image, ())

    def announce(self, controller_endpoints: tuple[Endpoint, ...]) -> None:
        """Set the controller listeners. This is needed if their ports were not known when this object was created.

        It must be called before `start`.
        """
        self._settings = self._settings._replace(controller_endpoints=controller_endpoints)

    async def start(self) -> None:
        """Join the quorum. A sole voter returns once it is the active controller. Other nodes return immediately.

        Raises StorageError, ProtocolError (for an unreadable log), KafkaError or OSError.
        """
        if self._replayed is None:
            self.replay()
        replayed, self._replayed = self._replayed, None
        log = self._log_dirs.metadata_log
        assert replayed is not None and log is not None
        raft = create_raft(
            self.storage, self._settings, log, self._history, replayed.snapshots, self._election, self._entropy
        )
        self.log = MetadataLog(log, raft, self._clock, self._fail)
        self._has_started_alone = self.is_alone
        if not self.is_alone:
            self._replicate()
        self.snapshots = MetadataSnapshots(
            self.log, self._settings.snapshots, self._clock, replayed.unsnapshotted_bytes
        )
        self.log.on_commit(self._committed)
        self.log.on_role(self._on_role)
        self.log.step(Started())
        if self._activated is not None:
            await self._activated.future()

    def _replicate(self) -> MetadataReplication:
        from klamm.metadata.replication import MetadataReplication

        replication = MetadataReplication(self.log, self._channels, self.storage.cluster_id, self._replaced)
        self._replication = self.log.replication = replication
        return replication

    async def caught_up(self) -> None:
        """Wait until this node has read everything up to its leader's high watermark."""
        await self._wait(lambda: self.is_caught_up)

    async def reached(self, offset: int) -> None:
        """Wait until the record at `offset` is in the image."""
        await self._wait(lambda: self.current_offset >= offset)

    async def _wait(self, condition: Callable[[], bool]) -> None:
        while not condition():
            if self._moved is None or self._moved.done():
                self._moved = asyncio.get_running_loop().create_future()
            await asyncio.shield(self._moved)  # cancelling one waiter must not cancel the others

    async def resign(self) -> None:
        """Stop leading, and wait up to _RESIGN_TIMEOUT_MS for a new leader. A sole voter does not wait."""
        if self.is_alone or not self._settings.quorum.can_become_voter:
            return
        from klamm.metadata.raft.replica_events import Shutdown

        resigned: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def finish() -> None:
            if not resigned.done():
                resigned.set_result(None)

        def check() -> None:
            if self.log.raft.is_shutdown_complete:
                finish()

        # The timer may fire slightly early and fires only once, so it must not compare times.
        timer = self._clock.call_later(_RESIGN_TIMEOUT_MS, finish)
        self.on_leader(check)
        self.log.step(Shutdown())
        check()
        await resigned
        timer.cancel()

    def abandon(self) -> None:
        """Stop without writing anything else."""
        self._deactivate()
        self.log.close()

    def close(self) -> None:
        """Shut down cleanly. Pending commands fail with NOT_CONTROLLER. The log's files are closed with `log_dirs`."""
        self._deactivate()
        self.snapshots.close(self.image)
        self.log.close()

    # -- listeners --

    def add_publisher(self, publisher: Publisher) -> None:
        """Call `publisher(delta, image)` for every metadata change.

        Publishers must be added before `start` is called.
        """
        self._loader.add_publisher(publisher)

    def on_leader(self, listener: Callable[[], None]) -> None:
        """Call `listener` when the quorum's leader or this node's role changes."""
        self._leader_listeners.append(listener)

    def on_active(self, listener: Callable[[], None]) -> None:
        """Call `listener` when this node has become the active controller, which can be later than `on_leader`."""
        self._active_listeners.append(listener)

    def on_failure(self, listener: Callable[[str], None]) -> None:
        """Call `listener(reason)` when this node must stop."""
        self._failure_listener = listener

    def _fail(self, reason: str) -> None:
        self._failure_listener(reason)

    def _committed(self, high_watermark: int) -> None:
        if self.active is not None:
            self.active.committed(high_watermark)
        else:
            try:
                self._loader.read(self.log.log, high_watermark)
            except Exception as error:
                # Skipping the record would corrupt the image.
                self._fail(f"cannot read the metadata log: {error}")
                raise
            if self._epoch_start is not None and high_watermark > self._epoch_start:
                self._activate()
        if not self.is_caught_up and high_watermark >= self.log.raft.leader_high_watermark:
            self.is_caught_up = True
        if self._moved is not None and not self._moved.done():
            self._moved.set_result(None)
        self.snapshots.on_commit(self.image)

    def _replaced(self, snapshot_id: OffsetAndEpoch, snapshot: Snapshot) -> None:
        try:
            self._loader.load_snapshot(snapshot_id, snapshot)
        except Exception as error:
            self._fail(f"cannot load the leader's snapshot: {error}")
            raise
        self.snapshots.on_replaced()

    def _on_role(self, became: RoleChanged) -> None:
        state = self.log.raft.state
        self._epoch_start = None
        self._deactivate()
        if became.role is Role.LEADER and isinstance(state, Leader) and state.epoch == became.epoch:
            self._epoch_start = state.epoch_start_offset
            if self.is_alone:
                # A sole voter's whole log is committed, so it becomes active immediately.
                if self._activated is None:
                    self._activated = Reply()
                self._loader.read(self.log.log, state.epoch_start_offset)
                self._activate()
        for listener in self._leader_listeners:
            listener()

    # -- the active controller --

    def _activate(self) -> None:
        """Start the active controller.

        This is called once all records before this node's leader epoch are committed and in the image.
        """
        self._epoch_start = None
        storage, settings = self.storage, self._settings
        bootstrap = read_bootstrap_records(self._log_dirs, settings) if not self.image.features else []
        try:
            check_metadata_version(self.image, bootstrap)
        except StorageError as error:
            self._fail(str(error))
            if self._activated is not None:
                self._activated.resolve(error)
            return
        controller_settings = ControllerSettings(
            storage.node_id,
            storage.cluster_id,
            settings.topic_defaults,
            settings.static_configs,
            settings.session_timeout_ms,
            storage.node_id if settings.is_broker and self.is_alone else None,
            settings.elections,
            tuple(voter.node_id for voter in settings.static_voters),
            settings.tokens,
            settings.replaces_cluster,
            settings.skips_dead_sessions,
        )
        self.active = ActiveController(
            self.log,
            self.image,
            controller_settings,
            self._rules,
            self._runtime,
            self._entropy,
            self._loader.load_committed,
        )
        activation = Activation(
            bootstrap,
            self._loader.is_transaction_open,
            settings.static_configs.get(MIN_INSYNC_REPLICAS, "1"),
            self.own_registration(),
            is_first=self._has_started_alone and self._activated is not None and not self._activated.is_resolved,
        )
        try:
            started = self.active.begin(activation, settings.max_idle_interval_ms)
        except KafkaError as error:
            if self._activated is not None:
                self._activated.resolve(error)
            return
        for listener in self._active_listeners:
            listener()
        if self._activated is None:
            return
        if started is None:
            self._activated.resolve(None)
        else:
            started.then(self._activated.resolve)

    def _deactivate(self) -> None:
        active, self.active = self.active, None
        if active is not None:
            active.close()

    def own_registration(self) -> ControllerRegistration:
        """Return this node's controller registration (KIP-919)."""
        listeners = {endpoint.name: endpoint for endpoint in self._settings.controller_endpoints}
        return ControllerRegistration(self.storage.node_id, self.incarnation_id, listeners, features.SUPPORTED)

    # -- requests --

    @property
    def is_active(self) -> bool:
        """Whether this node is the active controller."""
        return self.active is not None

    @property
    def controller_id(self) -> int:
        """The node id of the quorum's leader; -1 if it is unknown."""
        raft = self.log.raft
        return -1 if raft.role is Role.RESIGNED else raft.leader_id

    @property
    def controller_endpoint(self) -> VoterEndpoint | None:
        """The endpoint of the quorum's leader, on the controller listener that this node uses."""
        return self.log.raft.leader_address

    @property
    def listener_name(self) -> str:
        """The name of the controller listener that this node uses."""
        return self.log.raft.settings.listener_name

    @property
    def kraft_version(self) -> int:
        """The level of the feature kraft.version: 0 with static voters, 1 with dynamic ones (KIP-853)."""
        return self.log.raft.kraft_version

    def submit(self, request: Message, is_direct: bool = False) -> Message | Reply[Message]:
        """Handle a controller request.

        Raises KafkaError if the whole request fails, for example NOT_CONTROLLER if this node is not the active one.

        `is_direct` means that a client sent the request straight to the controller listener.
        """
        if self.active is None:
            raise not_controller()
        return self.active.submit(request, is_direct)

    def execute(self, command: Callable[[], Decision[R, Message]]) -> R | Reply[R]:
        """Run a command of the active controller on this node. Raises KafkaError."""
        if self.active is None:
            raise not_controller()
        return self.active.execute(command)

    @property
    def tokens(self) -> TokenControl:
        """The controller's delegation token commands, for use with `execute`. Raises KafkaError NOT_CONTROLLER."""
        if self.active is None:
            raise not_controller()
        return self.active.controller.tokens

    def quorum_request(self, request: Message, listener_name: str) -> Reply[Message]:
        """Handle a Raft request from another replica, or a request to change the voters. Raises KafkaError."""
        replication = self._replication or self._replicate()
        return replication.request(request, listener_name)

    def describe_quorum(self, request: DescribeQuorumRequest) -> DescribeQuorumResponse:
        """Return the state of the metadata quorum (KIP-595)."""
        with importing():
            from klamm.metadata.quorum_description import describe_quorum

        raft = self.log.raft
        return describe_quorum(request, raft, self._clock.monotonic_ms(), self._clock.time_ms())
