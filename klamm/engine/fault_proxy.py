"""The proxy in front of a Kafka broker. It applies fault rules, and records what controls cannot query from Kafka."""

from __future__ import annotations

import contextlib
from collections import Counter, defaultdict, deque
from typing import TYPE_CHECKING, Any, Final

from klamm.client.libraries import library_of
from klamm.control.deliveries import TABLE_APIS
from klamm.control.engine_interface import PartitionReader, ReportRow, RuleMisses
from klamm.control.rollback.commit_fence import rejection_of
from klamm.control.rollback.transaction_fence import TRANSACTION_APIS, TransactionFence
from klamm.control.tracking.consumers import NOTED_APIS, ConsumerNotes
from klamm.control.tracking.failure_rows import failure_row, rejection_row
from klamm.control.tracking.member_tracker import MEMBER_APIS, MEMBERSHIP_APIS, MemberConnections, MemberKey
from klamm.engine.proxy_log import ProxyLog
from klamm.faults import rules
from klamm.faults.items import items_of, items_text
from klamm.faults.rule_set import missed_text
from klamm.kproto import apis
from klamm.kproto.batch_header import complete_headers
from klamm.kproto.errors import ProtocolError
from klamm.kproto.message_summary import TopicNames, has_errors
from klamm.proxy.faults import Faults
from klamm.proxy.proxy import Proxy
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.network import TcpNetwork
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.server.network.rejections import Problem, Rejection, foreign_protocol
from klamm.server.network.request_counts import is_node

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from klamm.faults.rules import Rule
    from klamm.kproto.request import TopicPartition
    from klamm.kproto.schema import Message
    from klamm.proxy.addresses import Address
    from klamm.proxy.exchange import Exchange
    from klamm.proxy.link import Link
    from klamm.proxy.watcher import WatchedLink
    from klamm.runtime.clock import Clock

_KEPT: Final = 500
_MISSES_MAX: Final = 20


class _AdvertisedProxy(Proxy):
    def local_address(self, link: Link, address: Address) -> Address:
        """Return the address unchanged, because Kafka itself advertises the proxies."""
        return address


class FaultProxy:
    """Runs the proxy of one broker, and watches its traffic as a `Watcher`.

    `names` maps topic ids to topic names, and is shared by the proxies of all brokers. All times are on the monotonic
    clock.
    """

    def __init__(self, node_id: int, port: int, broker_port: int, clock: Clock, names: TopicNames) -> None:
        self._node_id, self._clock, self._names = node_id, clock, names
        self._faults = Faults((), SystemEntropy(), names)
        self._faults.node_ids[DEFAULT_HOST, broker_port] = node_id
        network = TcpNetwork()
        network.held_ports = (port,)
        self.proxy = _AdvertisedProxy(
            (DEFAULT_HOST, port), (DEFAULT_HOST, broker_port), network=network, clock=clock, watcher=self,
            faults=self._faults, names=names,
        )  # fmt: skip
        self._log = ProxyLog(names, self._note_sent)
        self.recorder, self.proxy.on_sent = self._log.recorder, self._log.on_sent
        self.failures: deque[ReportRow] = deque(maxlen=_KEPT)
        self.needs_tls, self.mechanism = False, ""
        """The security of the broker's client listener. `mechanism` is "" without SASL."""
        self.is_serving = False
        """Whether the broker is running. One that stops closes all connections, which is no news."""
        self._logins: set[int] = set()
        """The open connections that have begun a SASL login."""
        self.assigned_ms: dict[str, int] = {}
        """Group id -> the last time that a member received an assignment."""
        self.generations: dict[str, int] = {}
        self.consumers = ConsumerNotes()
        self.member_connections = MemberConnections()
        self.transaction_fence = TransactionFence()
        self.shared: defaultdict[str, set[TopicPartition]] = defaultdict(set)
        """Share group -> the partitions that it has fetched."""
        self.auto_created: defaultdict[int, set[str]] = defaultdict(set)
        """Open connection -> the topics that its Metadata requests allow the broker to create."""
        self._links: dict[int, WatchedLink] = {}
        self._libraries: dict[int, str] = {}
        """Open connection -> the client library, from its ApiVersions request."""
        self._members: dict[MemberKey, int] = {}
        """The connection of each member's last request, while that connection is open."""
        self._fetches: dict[int, tuple[str, list[TopicPartition], float]] = {}
        """Connection -> the client id, partitions and time of its last Fetch, unless that Fetch failed."""
        self._misses: dict[Rule, tuple[dict[str, None], dict[str, None]]] = {}

    # -- for the controls --

    def replace_rules(self, given: Sequence[Rule]) -> None:
        self._misses = {rule: self._misses.get(rule, ({}, {})) for rule in given}
        self._faults.replace(given)

    def hold(self, api_keys: Collection[int] | None) -> None:
        self._faults.pause(api_keys)

    def rule_misses(self, rule_ids: Sequence[int]) -> list[RuleMisses]:
        exchanges = [exchange for link in self._links.values() for exchange in link.pending]
        pending = Counter(each.rule for each in exchanges if each.rule and each.rule.side == rules.RESPONSE)
        return [
            RuleMisses(rule.id, pending[rule], list(near), list(others))
            for rule, (near, others) in self._misses.items()
            if rule.id in rule_ids
        ]

    def open_connections(self) -> set[int]:
        return self._log.open_connections()

    def is_connected(self, member: MemberKey) -> bool:
        return member in self._members

    def fetched_since(self, time_ms: int) -> Counter[PartitionReader]:
        """Count, for each partition, the open connections whose last Fetch included it under the assignment made at
        `time_ms`.
        """
        return Counter(
            PartitionReader(client_id, partition, self.consumers.groups.get(link_id))
            for link_id, (client_id, partitions, at_ms) in self._fetches.items()
            for partition in partitions
            if at_ms >= self.consumers.settled_ms(link_id, partition, time_ms)
        )

    # -- for the proxy --

    def on_open(self, link: WatchedLink) -> None:
        self._links[link.id] = link

    def on_close(self, link: WatchedLink, closed_by: str) -> None:
        if (rejection := self._rejection_of(link, closed_by)) is not None and not is_node(rejection.client_id):
            self.failures.append(rejection_row(self._clock.time_ms(), self._node_id, "Kafka", rejection))
        self._logins.discard(link.id)
        self._links.pop(link.id, None)
        self._log.on_close(link.id)
        self._fetches.pop(link.id, None)
        self._libraries.pop(link.id, None)
        self.auto_created.pop(link.id, None)
        self._members = {member: link_id for member, link_id in self._members.items() if link_id != link.id}

    def _rejection_of(self, link: WatchedLink, closed_by: str) -> Rejection | None:
        """Return what the unencrypted part of a closed connection shows to be wrong, if anything."""
        problem = foreign_protocol(link.first_bytes)
        if problem is not None:
            return None if self.needs_tls and problem is Problem.UNEXPECTED_TLS else Rejection(problem)
        if self.needs_tls:
            return Rejection(Problem.MISSING_TLS) if link.first_bytes else None
        if closed_by != "server" or not link.pending or (unanswered := link.pending[0]).is_token:
            return None
        if self.mechanism and link.id not in self._logins and unanswered.api_key != apis.API_VERSIONS:
            return Rejection(Problem.NO_LOGIN, f"the listener has {self.mechanism}", unanswered.client_id)
        if not self.is_serving:
            return None
        detail = f"it has not responded to {unanswered.name} version {unanswered.version}"
        return Rejection(Problem.CLOSED, detail, unanswered.client_id)

    def on_note(self, link: WatchedLink, text: str) -> None:
        pass

    def on_request(self, link: WatchedLink, exchange: Exchange) -> None:
        self._log.on_request(link.id, exchange)
        if exchange.api_key in (apis.FETCH, apis.SHARE_FETCH) and (request := exchange.decoded_request()) is not None:
            # Track fetch sessions even without rules, because a later rule needs the partitions of older sessions.
            whole = self._faults.rules.sessions.whole(link.id, request)
            partitions = [(each.topic or "", each.partition or 0) for each in items_of(whole, self._names)]
            if exchange.api_key == apis.FETCH and (exchange.rule is None or exchange.rule.side == rules.RESPONSE):
                self._fetches[link.id] = exchange.client_id or "", partitions, exchange.sent_ms
        elif exchange.api_key == apis.METADATA and (request := exchange.decoded_request()) is not None:
            self._note_metadata(link, request)
        elif exchange.api_key == apis.SASL_HANDSHAKE:
            self._logins.add(link.id)
        elif exchange.api_key == apis.API_VERSIONS:
            greeting: Any = exchange.decoded_request()
            if greeting is not None:
                self._libraries[link.id] = library_of(greeting.client_software_name, greeting.client_software_version)
        elif exchange.api_key == apis.OFFSET_COMMIT and (request := exchange.decoded_request()) is not None:
            self._check_commit(link, exchange, request)
        elif exchange.api_key in TRANSACTION_APIS and (request := exchange.decoded_request()) is not None:
            _reject(exchange, self.transaction_fence.rejection_of(link, request))
        if exchange.rule is not None and (exchange.rule.side == rules.REQUEST or not exchange.has_response):
            self._note_closing(exchange, exchange.rule)
        if exchange.api is None:
            return
        for rule, (near, others) in self._misses.items():
            misses = near if rule.api_keys is None or exchange.api_key in rule.api_keys else others
            if not rule.matched and len(misses) < _MISSES_MAX:
                body = exchange.decoded_request() if misses is near and rule.needs_body else None
                items = "" if body is None else items_text(items_of(body, self._names))
                header = f"{exchange.name} v{exchange.version} from {exchange.client_id} at node {self._node_id}"
                text = f"{header}: {items}" if items else header
                misses[missed_text(rule, text, link.id)] = None

    def on_response(self, link: WatchedLink, exchange: Exchange, took_ms: float) -> None:
        if exchange.api is None:
            return
        if exchange.rule is not None and exchange.rule.side == rules.RESPONSE:
            self._note_closing(exchange, exchange.rule)
        with contextlib.suppress(ProtocolError):
            response = exchange.response()
            if exchange.api_key in TABLE_APIS:
                request, name_of = exchange.request(), self._names.name
                self.consumers.deliveries.note(exchange.client_id, exchange.api_key, request, response, name_of)
            elif exchange.api_key == apis.FETCH:
                self._note_deliveries(link, exchange, response)
            if exchange.api_key in NOTED_APIS:
                self.consumers.note(link.id, exchange.api_key, exchange.request(), response)
            elif exchange.api_key == apis.LIST_OFFSETS:
                library = self._libraries.get(link.id, "")
                self.consumers.note_lookups(link.id, library, exchange.request(), self._clock.monotonic_ms())
            has_failed = has_errors(response)
            if exchange.api_key in MEMBERSHIP_APIS or (has_failed and exchange.api_key == apis.OFFSET_COMMIT):
                self.member_connections.note(link, exchange.api_key, exchange.request(), has_failed=has_failed)
            if has_failed:
                self._note_failure(link, exchange, response)
            elif exchange.api_key in MEMBER_APIS:
                self._note_member(link, exchange.api_key, exchange.request(), response)
            elif exchange.api_key == apis.SHARE_FETCH:
                fetch: Any = exchange.request()
                items = items_of(self._faults.rules.sessions.whole(link.id, fetch), self._names)
                self.shared[fetch.group_id].update((each.topic or "", each.partition or 0) for each in items)

    def _note_deliveries(self, link: WatchedLink, exchange: Exchange, response: Any) -> None:
        request: Any = exchange.request()
        for topic in response.responses:
            name = topic.topic or self._names.name(topic.topic_id)
            topic_id = self._names.latest_id(name) if topic.topic else bytes(topic.topic_id)
            for row in topic.partitions:
                # A session's request can omit the offset, so the first batch has to tell where the records begin.
                if (header := next(complete_headers(row.records or b""), None)) is not None:
                    end = row.last_stable_offset if request.isolation_level else row.high_watermark
                    index, first = row.partition_index, header.base_offset
                    self.consumers.deliveries.add(link.id, exchange.client_id, name, topic_id, index, first, end)

    def _check_commit(self, link: WatchedLink, exchange: Exchange, request: Any) -> None:
        """Make the proxy reject the commit of a fenced member, instead of applying any other fault rule."""
        library = self._libraries.get(link.id, "")
        _reject(exchange, rejection_of(self.member_connections, link, library, request))

    def _note_metadata(self, link: WatchedLink, request: Any) -> None:
        if request.allow_auto_topic_creation:
            self.auto_created[link.id].update(topic.name for topic in request.topics or () if topic.name)

    def _note_failure(self, link: WatchedLink, exchange: Exchange, response: Any) -> None:
        if exchange.api_key == apis.FETCH:
            self._fetches.pop(link.id, None)
        if exchange.rule is None or exchange.rule.do != rules.ERROR:  # otherwise `_note_sent` sees all errors
            self._add_failure(exchange, response)

    def _note_sent(self, exchange: Exchange, frame: memoryview) -> None:
        """Record an injected error, which the proxy may have added only after `on_response`."""
        if exchange.api is not None and exchange.rule is not None and exchange.rule.do == rules.ERROR:
            with contextlib.suppress(ProtocolError):
                if has_errors(response := exchange.decode_response(frame).message):
                    self._add_failure(exchange, response)

    def _note_closing(self, exchange: Exchange, rule: Rule) -> None:
        """Record that a rule closes the connection, if it does. With acks=0, that is also how an error is reported."""
        if exchange.has_response:
            closes = rule.do in (rules.CLOSE, rules.CUT)
        else:
            closes = rule.do == rules.ERROR or (rule.do in (rules.CLOSE, rules.CUT) and rule.side == rules.REQUEST)
        if closes and exchange.api is not None:
            self._add_failure(exchange, ProtocolError(f"the fault rule {rule.name} applies"))

    def _add_failure(self, exchange: Exchange, result: Message | Exception) -> None:
        if not is_node(exchange.client_id):
            header = exchange.api_key, exchange.version, exchange.client_id, self._node_id
            self.failures.append(failure_row(self._clock.time_ms(), *header, result, self._names))

    def _note_member(self, link: WatchedLink, api_key: int, request: Any, response: Any) -> None:
        self._members[request.group_id, getattr(response, "member_id", None) or request.member_id] = link.id
        if api_key == apis.JOIN_GROUP:
            self.generations[request.group_id] = response.generation_id
        if any(getattr(response, name, None) is not None for name in ("assignment", "active_tasks")):
            self.assigned_ms[request.group_id] = int(self._clock.monotonic_ms())


def _reject(exchange: Exchange, rejection: Rule | None) -> None:
    if rejection is not None:
        exchange.rule, exchange.item_errors = rejection, None
