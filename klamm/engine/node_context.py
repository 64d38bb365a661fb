"""The counterpart of `NodeContext` for Kafka. It sends requests to a broker, and reads what the proxies recorded.

A control's function runs unchanged on Kafka if it uses only `context.run`. Functions that read klamm's internals are
marked `per_engine`, and are replaced by the `Engine` methods in this module.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Collection, Generator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any, Final, Protocol, Self, TypeVar

from klamm.client import groups, topics
from klamm.client.blocking import Client
from klamm.client.operation import ANY_BROKER, FindLeaders, Operation, Send
from klamm.client.routing import NoSuchPartition, find_topic, send_to_coordinator
from klamm.control.engine_interface import Engine, NodeProgress, PartitionReader, Placement, RuleMisses
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import CLIENT_ID
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.runtime.partitioner import partition_for
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolSubscription
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.request import TopicPartition
from klamm.server.security.node_secret import node_login, secret_from
from klamm.system import real_time

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.engine_interface import FenceState, ReportRow, SeenProducers
    from klamm.control.tracking.consumers import ConsumerNotes
    from klamm.control.tracking.member_tracker import MemberKey
    from klamm.engine.fault_proxy import FaultProxy
    from klamm.faults.rules import Rule
    from klamm.http.message import Request, Response
    from klamm.launch.node import NodeInfo
    from klamm.launch.plan import NodePlan
    from klamm.runtime.clock import Clock
    from klamm.runtime.steps import Work

R = TypeVar("R")

_REQUEST_S: Final = 10.0
RETRY_MS: Final = 2000
"""How long the client retries an operation by default. The time is short, because controls retry whole attempts."""
_UNSEEN_FETCH_S: Final = 1.0
"""How long after a group becomes stable its members are assumed to have fetched.

This guess is used only if clients use TLS, because the proxy then cannot see their fetches.
"""
_LEAVE_EPOCH: Final = -1
_FIND_ONE_KEY: Final = 3


def ask(request: Any, destination: int = ANY_BROKER, newest: int | None = None) -> Operation[Any]:
    return (yield Send(destination, request, newest))


class KafkaNodeState(Protocol):
    """The part of a `KafkaNode` that its context uses."""

    plan: NodePlan
    serving: NodeInfo
    fault_proxy: FaultProxy | None
    controlled: KafkaClusterState

    def warnings(self) -> list[ReportRow]: ...


class KafkaClusterState(Protocol):
    """The part of a `ControlledKafka` that the contexts of its nodes use."""

    clock: Clock
    is_encrypted: bool
    began_ms: int
    fault_proxies: list[FaultProxy]

    @property
    def kafka_nodes(self) -> Sequence[KafkaNodeState]: ...

    @property
    def brokers(self) -> list[ControlledNode]: ...


class KafkaNodeContext(Engine):
    """The context of one function call on a Kafka node. Each context has its own connections.

    Client operations run on threads, and all other code runs in the event loop.
    """

    services: Mapping[str, Any] = {}

    def __init__(self, node: KafkaNodeState) -> None:
        self._node, self._cluster, self.clock = node, node.controlled, node.controlled.clock
        self.node_id = node.serving.node_id
        self._client: Client | None = None
        self._retry_s = RETRY_MS / 1000

    def retrying_for(self, time_ms: float) -> Self:
        """Make operations retry for `time_ms`. See `NodeContext.retrying_for`."""
        self._retry_s = time_ms / 1000
        return self

    @property
    def _fault_proxy(self) -> FaultProxy:
        assert self._node.fault_proxy is not None
        return self._node.fault_proxy

    async def execute(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        result, running = None, None
        try:
            if not isinstance(work := function(self, *arguments), Generator):
                return work
            while True:
                try:
                    step = work.throw(result) if isinstance(result, Exception) else work.send(result)
                except StopIteration as done:
                    return done.value
                if step is None:
                    result = None
                    continue
                running = asyncio.ensure_future(asyncio.to_thread(step))
                await asyncio.wait([running])
                result = running.exception() or running.result()
        finally:
            if running is None or running.done():
                self._close()
            else:
                self._retry_s = 0  # the call was cancelled, so its thread must give up
                if self._client is not None:
                    self._client.retry_s = 0
                running.add_done_callback(lambda ended: self._close(ended.cancelled() or ended.exception()))

    def _close(self, _: object = None) -> None:
        if self._client is not None:
            self._client.close()

    def run(self, operation: Operation[R]) -> Work[R]:
        """Run an operation of `klamm.client` as a super user, and return its result. Raises KafkaError."""
        result: R = yield lambda: self._run(operation)
        return result

    def _run(self, operation: Operation[R]) -> R:
        try:
            return self._connected().run(operation)
        except ProtocolError as error:
            raise KafkaError(errors.INVALID_REQUEST, str(error)) from None

    def _connected(self) -> Client:
        """Return the client, connecting on first use. Raises ControlError if another cluster answers at the address."""
        if self._client is None:
            plan = self._node.plan
            login = node_login(secret_from(plan.environ))
            with contextlib.ExitStack() as on_error:
                timeout_s = max(_REQUEST_S, self._retry_s)
                client = Client(
                    [plan.address_for_nodes], real_time, timeout_s=timeout_s, client_id=CLIENT_ID, login=login
                )
                on_error.enter_context(client)
                if (other := client.metadata().cluster_id) != self._node.serving.cluster_id:
                    message = f"{plan.address_for_nodes} belongs to another cluster, {other}; it was not changed"
                    raise ControlError(CONFLICT, message)
                on_error.pop_all()
            self._client, client.retry_s = client, self._retry_s
        return self._client

    # -- topics and leaders --

    def is_automatic(self, name: str) -> Work[bool]:
        """Guess whether a client auto-created the topic.

        Kafka does not report that, so a topic counts as auto-created if it has no config overrides.
        """
        listed = yield from self.run(topics.list_topics([name]))
        yield from self.run(topics.add_config(listed))
        return not listed[0].config

    def auto_created_topics(self) -> set[str]:
        """Return the topics that connected clients have requested with automatic creation allowed."""
        return {
            name for proxy in self._cluster.fault_proxies for names in proxy.auto_created.values() for name in names
        }

    def may_grow(self, own_nodes: list[int]) -> Work[bool]:
        yield
        return False

    def broker_ids(self) -> Work[tuple[list[int], list[int]]]:
        live = (yield from self.run(ask(MetadataRequest(topics=[])))).brokers
        return sorted(row.node_id for row in live), [node.serving.node_id for node in self._cluster.brokers]

    def partition_for(self, topic: str, key: str) -> Work[TopicPartition]:
        creating = FindCoordinatorRequest(key=key, key_type=int(topic != GROUP_METADATA_TOPIC))
        yield from self.run(ask(creating, newest=_FIND_ONE_KEY))
        return topic, partition_for(key, len((yield from self.run(find_topic(topic))).leaders))

    def placement(self, partition: TopicPartition) -> Work[Placement]:
        name, index = partition
        adding, removing = (yield from self.run(topics.list_reassignments())).get(partition, ([], []))
        try:
            rows = (yield from self.run(topics.list_topics([name])))[0].partitions
            if not 0 <= index < len(rows):
                raise NoSuchPartition(name, index)
        except NoSuchPartition as error:
            raise ControlError(NOT_FOUND, error.message) from None
        return Placement(rows[index].leader_id, rows[index].replicas, rows[index].isr, adding, removing)

    def check_loaded(self) -> Work[None]:
        yield from self.run(groups.list_groups())

    def progress(self, own_ids: Collection[int]) -> NodeProgress:
        """Never report an idle node, because Kafka does not show what it has left to do."""
        return NodeProgress(metadata_offset=-1, is_idle=False)

    def feature_levels(self) -> Work[Mapping[str, int]]:
        request = ApiVersionsRequest(client_software_name="klamm", client_software_version="1")
        return {row.name: row.max_version_level for row in (yield from self.run(ask(request))).finalized_features}

    # -- groups --

    def group(self, group_id: str) -> Work[groups.Group]:
        try:
            return (yield from self.run(groups.describe_group(group_id)))
        except KafkaError as error:
            if error.code == errors.GROUP_ID_NOT_FOUND:
                raise KafkaError(error.code, f"group {group_id} does not exist") from None
            raise

    def group_type(self, group_id: str) -> Work[str]:
        return (yield from self.group(group_id)).type

    def subscribed(self, group_id: str) -> Work[set[TopicPartition]]:
        group = yield from self.group(group_id)
        names = {name for each in group.members for name in [*(each.subscribed or ()), *dict(each.partitions)]}
        return (yield from self.run(_partitions_read(group, names)))

    def epoch(self, group: groups.Group) -> int:
        return self._fault_proxy.generations.get(group.group_id, 0) if group.epoch is None else group.epoch

    def check_assigned(self, group: groups.Group) -> None:
        if group.state != "Stable":
            raise NotYet(f"group {group.group_id} is in the state {group.state}")
        if group.type == groups.SHARE and any(member.epoch != group.epoch for member in group.members):
            raise NotYet(f"a member of group {group.group_id} lacks its latest assignment")

    def disconnected(self, group: groups.Group) -> list[str]:
        """Return no members if the clients use TLS, because the proxy then cannot tell whose connection has closed."""
        ids = [] if self._cluster.is_encrypted else [each.member_id for each in group.members]
        return [each for each in ids if not self._fault_proxy.is_connected((group.group_id, each))]

    def changed_ms(self, group_id: str) -> int:
        return max(proxy.assigned_ms.get(group_id, 0) for proxy in self._cluster.fault_proxies)

    def watch_fetches(self, wait: int, is_on: bool) -> None:
        """Do nothing: the proxy always tracks fetches."""

    def observe_consumers(self) -> None:
        """Do nothing: the proxy always records the consumers' requests."""

    def consumer_notes(self) -> ConsumerNotes:
        return self._fault_proxy.consumers

    def fetched_since(self, wait: int, time_ms: int) -> Work[Counter[PartitionReader]]:
        if not self._cluster.is_encrypted:
            return self._fault_proxy.fetched_since(time_ms)
        held = yield from self._held(lambda group, member: True)
        yield lambda: real_time.sleep(_UNSEEN_FETCH_S)
        return held

    def readers(self, keys: set[tuple[str, TopicPartition]]) -> Work[Counter[PartitionReader]]:
        held = yield from self._held(
            lambda group, member: self._fault_proxy.is_connected((group.group_id, member.member_id))
        )
        return Counter({reading: count for reading, count in held.items() if reading[:2] in keys})

    def _held(self, counts: Callable[[groups.Group, groups.Member], bool]) -> Work[Counter[PartitionReader]]:
        """Count the members that `counts` selects, by client id, partition and group."""
        held = Counter[PartitionReader]()
        for listed in (yield from self.run(groups.list_groups())):
            if listed.type != groups.SHARE and listed.state not in ("Empty", "Dead"):
                with contextlib.suppress(KafkaError):  # it has been deleted
                    group = yield from self.run(groups.describe_group(listed.group_id, [listed.type]))
                    members = [each for each in group.members if counts(group, each)]
                    held.update(
                        PartitionReader(each.client_id, partition, group.group_id)
                        for each in members
                        for partition in each.partitions
                    )
        return held

    def shared(self, group_id: str) -> Work[list[TopicPartition]]:
        if not self._cluster.is_encrypted:
            return list(self._fault_proxy.shared.get(group_id, ()))
        held = [partition for member in (yield from self.group(group_id)).members for partition in member.partitions]
        yield lambda: real_time.sleep(_UNSEEN_FETCH_S)
        return held

    def unload_shares(self, group_id: str) -> Work[bool]:
        """Kafka reads a share group's start offsets again only when its last share session has ended."""
        return (yield from self.group_type(group_id)) != "share"

    def expel_members(self, group_id: str, client_id: str) -> Work[list[results.Member]]:
        group = yield from self.group(group_id)
        members = [each for each in group.members if fnmatchcase(each.client_id or "", client_id)]
        yield from self.run(remove_members(group, members))
        return [{"member_id": each.member_id, "client_id": each.client_id} for each in members]

    def fence_commits(self, expelled: Collection[MemberKey]) -> None:
        self._fault_proxy.member_connections.fence_all(expelled)

    def fence_transactions(self, state: FenceState) -> SeenProducers:
        return self._fault_proxy.transaction_fence.change(state)

    # -- fault rules, the report and the control port --

    def install_rules(self, active: Sequence[Rule], owner_pid: int) -> Work[bool]:
        self._fault_proxy.replace_rules(active)
        yield
        return False

    def hold(self, api_keys: Collection[int] | None) -> Work[None]:
        self._fault_proxy.hold(api_keys)
        yield

    def rule_counts(self) -> list[tuple[int, int]]:
        """Return no hit counts for the fault rules given at startup.

        There can be no hits yet, because clients cannot connect before the rules are installed.
        """
        return []

    def rule_misses(self, rule_ids: Sequence[int]) -> list[RuleMisses]:
        return self._fault_proxy.rule_misses(rule_ids)

    def open_connections(self) -> set[int]:
        return self._fault_proxy.open_connections()

    def begin_report(self) -> None:
        """Do nothing: the proxy always records errors."""

    def foreign_addresses(self) -> list[str]:
        """Return none: each broker advertises its proxy."""
        return []

    def clear_report(self) -> None:
        self._cluster.began_ms = self.clock.time_ms()

    def report_rows(self, since_ms: int) -> dict[str, list[ReportRow]]:
        warnings = [row for node in self._cluster.kafka_nodes for row in node.warnings()]
        seen = {"errors": self._fault_proxy.failures, "events": [], "warnings": warnings}
        since_ms = max(since_ms, self._cluster.began_ms)
        return {kind: [row for row in rows if row["time"] > since_ms] for kind, rows in seen.items()}

    def authorize(self, request: Request) -> Work[Response]:
        """Allow every request: with Kafka, only a cluster without authentication can have a control port."""
        from klamm.control.http_api import ALLOWED

        yield
        return ALLOWED


def _partitions_read(group: groups.Group, names: set[str]) -> Operation[set[TopicPartition]]:
    """Return the partitions of the topics in `names`, skipping topics that do not exist.

    For a classic group, the topics to which its members subscribe are included too.
    """
    if group.type == groups.CLASSIC:
        request = DescribeGroupsRequest(groups=[group.group_id])
        (row,) = (yield from send_to_coordinator(group.group_id, request, lambda response: response.groups)).groups
        if row.protocol_type == groups.CONSUMER:
            for member in row.members:
                with contextlib.suppress(ProtocolError):  # the metadata is empty during a rebalance
                    subscription, _ = ConsumerProtocolSubscription.decode_from(member.member_metadata, 2, 0)
                    names.update(subscription.topics)
    leaders = yield FindLeaders(sorted(names))
    return {
        (name, index) for name, each in leaders.items() if not isinstance(each, KafkaError) for index in each.leaders
    }


def remove_members(group: groups.Group, members: Sequence[groups.Member]) -> Operation[None]:
    """Remove members from a group by sending leave requests on their behalf.

    Each member notices with its next heartbeat.
    """
    rows = [LeaveGroupRequest.MemberIdentity(member_id=each.member_id) for each in members]
    requests: list[Any] = [LeaveGroupRequest(group_id=group.group_id, members=rows)] if rows else []
    if group.type != groups.CLASSIC:
        heartbeat: Any = message_class(f"{group.type.capitalize()}GroupHeartbeatRequest")
        requests = [
            heartbeat(group_id=group.group_id, member_id=row.member_id, member_epoch=_LEAVE_EPOCH) for row in rows
        ]
    for request in requests:
        try:
            yield from send_to_coordinator(group.group_id, request)
        except KafkaError as error:
            if error.code != errors.UNKNOWN_MEMBER_ID:
                raise
