"""Applies fault rules (`klamm/faults`) to requests inside a broker. The proxy applies the same rules from outside."""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

from klamm.faults import rules
from klamm.faults.corruption import FetchedBatches
from klamm.faults.effects import effect_on
from klamm.faults.injected_errors import inject_error, injected_response
from klamm.faults.items import topic_of
from klamm.faults.rule_set import Candidate, RuleSet, decide, missed_text, request_text
from klamm.faults.sessions import FetchSessionTracker
from klamm.kproto import apis
from klamm.kproto.errors import ProtocolError
from klamm.runtime.reply import Reply
from klamm.runtime.steps import waited
from klamm.server.fetching.follower_fetch import end_waiting_fetches
from klamm.server.network.request_counts import follower_id_of, is_node
from klamm.server.network.unchecked_batches import UncheckedBatches
from klamm.server.topic_listing import ImageNames
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from klamm.faults.item_errors import ItemErrors
    from klamm.faults.items import Item
    from klamm.faults.rules import Rule
    from klamm.faults.sessions import Key
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import KnownHeader, Resources

AWAITING_RULES: Final = "rules"
"""The `reason` that a restarted node passes to `hold_clients` to pause client requests.

The requests stay paused until the control API has restored the node's fault rules. Unlike other pauses, this one also
applies to the fetches of followers, because a rule may cut them off.
"""
_MISSES_MAX: Final = 20
_SPARED_MAX: Final = 1000
_PATH_SHOWN: Final = 200
_SIZE_BYTES: Final = 4


class _Request(NamedTuple):
    """A decoded request. It implements the `MatchedRequest` protocol."""

    api_key: int
    version: int
    client_id: str | None
    message: Message

    def decoded_request(self) -> Message:
        return self.message


def faults_of(broker: Broker) -> BrokerFaults:
    return (broker.policies and broker.policies.faults) or BrokerFaults(broker)


def set_rules(broker: Broker, given: Sequence[Rule]) -> None:
    """Apply the fault rules in `given` to all further client requests. The rules come from `broker_rules`.

    If a rule runs a control, client requests are paused until the controls have taken over the rules.
    """
    faults_of(broker).replace(given)
    if any(rule.do == rules.RUN for rule in given):
        hold_clients(broker, AWAITING_RULES)


def hold_clients(broker: Broker, reason: str = "") -> Callable[[], None]:
    """Pause all client requests until the returned function is called. Requests from other nodes are still served.

    Fault rules apply to the paused requests once they are released. `reason` identifies the pause, so calls with the
    same reason share one pause. A request waits until the pauses for all reasons have ended.
    """
    return faults_of(broker).hold_clients(reason)


class _State:
    """A broker's state for one fault rule.

    `near_misses` and `others` describe requests that the rule did not match. `near_misses` has the requests of the APIs
    that the rule names, and `others` has the requests of all other APIs. `followers` has the brokers whose fetches the
    rule has hit.
    """

    def __init__(self) -> None:
        self.held: dict[Reply[None], None] = {}
        """The waiting requests, which go on in the order of their arrival."""
        self.near_misses: dict[str, None] = {}
        self.others: dict[str, None] = {}
        self.followers: set[int] = set()


class BrokerFaults:
    """The fault rules of one broker.

    The callback `decide` counts matching requests and picks the rules that fire. It runs locally, or in the process
    that keeps the counts for the whole cluster.
    """

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.decide: Callable[[list[Candidate], Callable[[], str]], list[Candidate] | Reply[list[Candidate]]] = decide
        self.underway = Counter[int]()
        """For each rule id, the number of matched requests on which the fault has not taken effect yet."""
        self.lost = WeakKeyDictionary["Connection", str]()
        """The connections whose remaining requests must not be served, each with the reason.

        For example, a rule has dropped an earlier request and disconnected the client.
        """
        self.stalled = WeakKeyDictionary["Connection", "dict[int, Rule]"]()
        """Connection -> API key -> the rule that has dropped or held the latest request of that API."""
        self.delaying = WeakKeyDictionary["Connection", "dict[int, Rule]"]()
        """Connection -> API key -> the rule that is holding or delaying a request of that API now."""
        self.registry_rules: list[Rule] = []
        self.unchecked = UncheckedBatches(broker)
        self._rules = RuleSet((), broker.entropy, ImageNames(broker), FetchSessionTracker(self._session))
        self._states: dict[Rule, _State] = {}
        self._holds: dict[str, Collection[int] | None] = {}
        """The active pauses of client requests.

        Maps each pause's reason to the paused API keys, or None for all APIs.
        """
        self._holds_changed = Reply[None]()
        self._has_had_rules = False
        self._checks: dict[int, Callable[[Connection, Message], Rule | None]] = {}

    @property
    def rules(self) -> list[Rule]:
        return self._rules.rules

    def replace(self, given: Sequence[Rule]) -> None:
        """Replace the rules, and release the requests that removed rules were holding or delaying."""
        before, self._has_had_rules = self._states, True
        has_new_follower_rule = any(rule.followers is not None and rule not in before for rule in given)
        new_corrupting = [rule for rule in given if rule.do == rules.CORRUPT and rule not in before]
        self._rules.replace(given)
        self._states = {rule: before.pop(rule) if rule in before else _State() for rule in given}
        self.registry_rules = [rule for rule in given if rule.registry is not None]
        self._publish()
        if has_new_follower_rule and self.broker.config.is_broker:
            end_waiting_fetches(self.broker)
        for held in [held for state in before.values() for held in state.held]:
            self.broker.runtime.steps.queue(partial(held.resolve, None))
        if new_corrupting:
            self._end_long_polls(new_corrupting)

    def _end_long_polls(self, new_rules: Sequence[Rule]) -> None:
        """Respond now to the waiting fetches that the rules select, so that later records cannot bypass the rules."""
        for connection in [each for listener in self.broker.listeners.all for each in listener.connections]:
            contexts = [header.context for header in connection.known_headers.values()]
            is_selected = any(rule.matches_header(*self._header(each)) for rule in new_rules for each in contexts)
            if is_selected and connection.long_poll is not None and connection.long_poll.end is not None:
                connection.long_poll.end()

    def _header(self, context: RequestContext) -> tuple[int, int, str | None, int, int]:
        return context.api_key, context.api_version, context.client_id, context.connection_id, self.broker.node_id

    def hold_clients(self, reason: str, api_keys: Collection[int] | None = None) -> Callable[[], None]:
        """Pause client requests of these APIs, or of all APIs if `api_keys` is None.

        Return a function that ends the pause. An earlier pause with the same `reason` is replaced.
        """
        self._holds[reason] = api_keys
        self._wake_held()
        return partial(self.admit_clients, reason)

    def admit_clients(self, reason: str) -> None:
        if reason in self._holds:
            del self._holds[reason]
            self._wake_held()

    def check_requests(self, api_key: int, rule_for: Callable[[Connection, Message], Rule | None] | None) -> None:
        """Pass each further request of an API to `rule_for`. A rule that it returns applies instead of all others."""
        if rule_for is not None:
            self._checks[api_key] = rule_for
        elif self._checks.pop(api_key, None) is None:
            return
        self._publish()

    def _wake_held(self) -> None:
        changed, self._holds_changed = self._holds_changed, Reply()
        self._publish()
        changed.resolve(None)

    def is_held(self, api_key: int | None) -> bool:
        """Return whether client requests of this API are paused. None stands for a request to an HTTP service."""
        return any(api_keys is None or api_key in api_keys for api_keys in self._holds.values())

    def admitted(self, api_key: int | None, *, is_follower: bool = False) -> Work[None]:
        """Wait until the requests of this API are no longer paused, for clients or for followers."""

        def is_paused() -> bool:
            return AWAITING_RULES in self._holds if is_follower else self.is_held(api_key)

        while is_paused():
            yield self._holds_changed
            yield  # spread the released requests over event loop iterations, as there may be many

    def _publish(self) -> None:
        """Replace the broker's policies object, which invalidates the cached results of `may_match`."""
        is_needed = self._has_had_rules or self._holds or self._checks
        self.broker.change_policies(faults=self if is_needed else None)

    def may_match(self, context: RequestContext) -> bool:
        """Return whether a fault rule or a pause may affect requests with this header.

        Only such requests have to be passed to `fault_for`.
        """
        header = self._header(context)
        if is_node(context.client_id):
            follower_id = follower_id_of(context.client_id)
            if follower_id < 0 or context.api_key != apis.FETCH:
                return False
            return AWAITING_RULES in self._holds or self._may_match_follower(context, follower_id)
        is_needed = context.api_key == apis.SHARE_FETCH and context.connection_id in self._rules.sessions.left_out
        is_needed |= context.api_key in self._checks
        for rule, state in self._states.items():
            if rule.matches_header(*header):
                is_needed = True
            elif rule.followers is None:
                is_near = rule.api_keys is None or context.api_key in rule.api_keys
                self._note(rule, state.near_misses if is_near else state.others, context)
        return is_needed or self.is_held(context.api_key)

    def _may_match_follower(self, context: RequestContext, follower_id: int) -> bool:
        header = self._header(context)
        is_needed = False
        for rule, state in self._states.items():
            if rule.matches_header(*header, follower_id):
                is_needed = True
            elif rule.followers is not None:
                self._note(rule, state.near_misses, context)
        return is_needed

    def _note(self, rule: Rule, misses: dict[str, None], context: RequestContext, items: Sequence[Item] = ()) -> None:
        if len(misses) < _MISSES_MAX:
            header = context.api_key, context.api_version, context.client_id, self.broker.node_id
            misses[missed_text(rule, request_text(*header, items), context.connection_id)] = None

    def misses(self, rule: Rule) -> tuple[list[str], list[str]]:
        """Describe the requests that a rule did not match.

        The first list has the requests of the APIs that the rule names, and the second has the requests of all other
        APIs.
        """
        return list(self._states[rule].near_misses), list(self._states[rule].others)

    def hit_followers(self, rule: Rule) -> list[int]:
        """Return the ids of the followers whose fetches a rule has hit."""
        return sorted(self._states[rule].followers)

    def _session(self, request: Any) -> Collection[Key]:
        if request.__schema__.key == apis.FETCH:
            return self.broker.fetch_sessions.partitions(request.session_id)
        from klamm.server.shares.share_sessions import Member

        return self.broker.shares.sessions.partitions(Member(request.group_id, request.member_id))

    def forget_connection(self, connection_id: int) -> None:
        self._rules.sessions.forget_connection(connection_id)

    def fault_for(
        self, context: RequestContext, message: Message, connection: Connection | None
    ) -> Work[InjectedFault | None]:
        """Return the fault to inject into a request, or None. Raises ProtocolError if the connection must be closed."""
        follower_id = follower_id_of(context.client_id)
        yield from self.admitted(context.api_key, is_follower=follower_id >= 0)
        if connection is not None:
            if connection in self.lost:
                raise ProtocolError(self.lost[connection])
            self.stalled.get(connection, {}).pop(context.api_key, None)
        request = _Request(context.api_key, context.api_version, context.client_id, message)
        rule_for = self._checks.get(request.api_key)
        if rule_for is not None and connection is not None and (rejection := rule_for(connection, message)):
            return InjectedFault(self, [rejection], request, None, connection)
        match = self._rules.match(context.connection_id, request, self.broker.node_id, follower_id)
        for rule in match.missed:
            if not rule.applied and len(misses := self._states[rule].near_misses) < _MISSES_MAX:
                self._note(rule, misses, context, match.items)
        if connection is not None and (header := connection.known_headers.get(apis.PRODUCE)):
            # A fault also affects the later requests on its connection, such as the batches behind a refused one.
            if match.candidates or self._rules.awaits_retries or apis.PRODUCE in self._checks:
                header.spared.clear()
            elif header.context is context:
                self._count_spared(header, message, match.missed)
        describe = partial(self._rules.describe, request, self.broker.node_id, match)
        applied = (yield from waited(self.decide(match.candidates, describe))) if match.candidates else []
        applied = self._rules.with_batches_behind(context.connection_id, request, match, applied)
        # The HTTP services have no connection, and get decoded responses.
        may_corrupt = connection is not None and self._rules.corrupting(connection.id, request, self.broker.node_id)
        if not applied and not match.is_repaired and not may_corrupt:
            return None
        for each in applied:
            if follower_id >= 0 and each.rule in self._states:
                self._states[each.rule].followers.add(follower_id)
        items = self._rules.item_errors(context.connection_id, match, request.version, applied)
        if items is not None and request.api_key == apis.SHARE_FETCH:
            self._publish()  # the next request must repair the share session, even if the rule is gone by then
        request = request._replace(message=match.request or message)
        return InjectedFault(self, [each.rule for each in applied], request, items, connection)

    def _count_spared(self, header: KnownHeader, produce: Any, missed: Sequence[Rule]) -> None:
        """Count a Produce request for each of its topics that all rules for its header exclude by name."""
        for topic in produce.topic_data:
            name, key = topic_of(topic, ImageNames(self.broker)), topic.name or topic.topic_id
            is_spared = name is not None and all(rule.excludes_topic(name) for rule in missed)
            if is_spared and (key in header.spared or len(header.spared) < _SPARED_MAX):
                header.spared[key] = header.spared.get(key, 0) + 1

    def spares(self, header: KnownHeader, topic: Resources) -> bool:
        """Return whether Produce requests with this header may bypass `fault_for` for a topic.

        The first ones may not, because an unused rule's message lists the requests that it has missed.
        """
        return header.spared.get(topic[0] if isinstance(topic, tuple) else topic, 0) >= _MISSES_MAX

    def corrupted(self, connection: Connection, request: _Request, chunks: Encoded) -> Work[Encoded]:
        """Return an encoded response, with corrupt batches if a rule with `do=corrupt` applies."""
        if not (corrupting := self._rules.corrupting(connection.id, request, self.broker.node_id)):
            return chunks
        batches = FetchedBatches(request, memoryview(b"".join(chunks))[_SIZE_BYTES:], ImageNames(self.broker))
        text = request_text(request.api_key, request.version, request.client_id, self.broker.node_id, batches.items)
        for rule in corrupting:
            if not batches.candidates([rule]) and len(misses := self._states[rule].near_misses) < _MISSES_MAX:
                misses[text if batches.items else f"{text}, which returned no records"] = None
        candidates = batches.candidates(corrupting)
        applied = (yield from waited(self.decide(candidates, lambda: text))) if candidates else []
        if not applied:
            return chunks
        header, *body = batches.corrupted(rule := applied[0].rule)
        if request.api_key == apis.FETCH:
            self.unchecked.watch(connection, rule.id, batches.last_offsets(rule))
        # The request log finds a response's correlation id in its first chunk.
        return [(len(header) + sum(map(len, body))).to_bytes(_SIZE_BYTES) + header, *body]

    def registry_rule_for(self, method: str, path: str) -> Work[Rule | None]:
        """Count a request to the Schema Registry, and return the rule that applies to it, if any."""
        node_id, candidates = self.broker.node_id, []
        request = f"{method} {path[:_PATH_SHOWN]} at the Schema Registry of node {node_id}"
        for rule in self.registry_rules:
            assert rule.registry is not None
            if rule.registry.matches(method, path) and (rule.nodes is None or node_id in rule.nodes):
                candidates.append(Candidate(rule, None))
            elif len(misses := self._states[rule].near_misses) < _MISSES_MAX:
                misses[request] = None
        applied = (yield from waited(self.decide(candidates, lambda: request))) if candidates else []
        return applied[0].rule if applied else None

    def stalled_connections(self, api_keys: Collection[int]) -> set[Connection]:
        """Return the connections on which a current rule has dropped or holds the latest request of such an API."""
        return {
            connection
            for connection, by_api in self.stalled.items()
            if any(api_key in api_keys and rule in self._states for api_key, rule in by_api.items())
        }

    def hold(self, rule: Rule, delay_ms: float | None) -> Work[None]:
        """Hold up a request until `rule` is removed, or until `delay_ms` has passed if that is not None."""
        if (state := self._states.get(rule)) is None:
            return
        held = Reply[None]()
        state.held[held] = None
        timer = None if delay_ms is None else self.broker.clock.call_later(delay_ms, partial(held.resolve, None))
        yield held
        del state.held[held]
        if timer is not None:
            timer.cancel()


class InjectedFault:
    """The fault injected into one request. Any method raises ProtocolError if the connection must be closed.

    `applied` holds the rules that fired. Several rules can fire if they inject errors for different items of the
    request. `applied` is empty if no rule fired, but the request has to restore a fetch session that an earlier fault
    changed, or a rule may corrupt its response.
    """

    def __init__(
        self,
        faults: BrokerFaults,
        applied: Sequence[Rule],
        request: _Request,
        items: ItemErrors | None,
        connection: Connection | None,
    ) -> None:
        self._faults, self._request, self._items, self._connection = faults, request, items, connection
        self._rule = applied[0] if applied else None
        self.own_response: Message | None = None
        """The injected error response, if the request is not passed to the handler."""
        self._underway = Counter(rule.id for rule in applied)
        faults.underway += self._underway

    def mark_applied(self) -> None:
        """Record that the fault has taken effect. Calling this again does nothing."""
        self._faults.underway -= self._underway
        self._underway.clear()

    def on_request(self, size: int) -> Work[Message | None]:
        """Apply the fault to the request.

        Return the request to pass to the handler, or None if the handler must not be called.
        """
        rule, (api_key, version, _, message) = self._rule, self._request
        if rule is None:
            return message
        if rule.do != rules.ERROR:
            is_passed = rule.side == rules.RESPONSE or (yield from self._sent(rule, [bytes(size + 4)]))
            return message if is_passed else None
        if self._items is not None and self._items.rest is not None:
            return self._items.rest
        if not rule.is_forwarded:
            if getattr(message, "acks", None) == 0:  # as in Kafka, there is no other way to report an error
                raise _closing(rule)
            if self._items is None:
                self.own_response = injected_response(message, apis.APIS[api_key], version, rule.error)
            else:
                self.own_response = self._items.added_to(None)
        return message if self.own_response is None else None

    @property
    def changes_response(self) -> bool:
        return self._rule is not None and self._rule.do == rules.ERROR and self.own_response is None

    def with_error(self, response: Message | None) -> Message | None:
        """Return a copy of the response with the injected error.

        The original is not modified, because handlers may cache parts of their responses.
        """
        assert self._rule is not None
        if response is None:
            if self._items is not None and self._items.withheld is not None:
                raise _closing(self._rule)
            return None
        response = type(response).decode(response.encode(self._request.version), self._request.version)
        if self._items is not None:
            return self._items.added_to(response)
        inject_error(response, self._rule.error)
        return response

    def on_response_bytes(self, chunks: Encoded) -> Work[Encoded]:
        """Apply the fault to the encoded response, and return the chunks that the client gets."""
        rule = self._rule
        if rule is None and self._connection is not None:
            return (yield from self._faults.corrupted(self._connection, self._request, chunks))
        if rule is not None and rule.side == rules.RESPONSE and (chunks or rule.do == rules.RUN):
            return (yield from self._sent(rule, chunks))
        return chunks

    def _sent(self, rule: Rule, chunks: Encoded) -> Work[Encoded]:
        self.mark_applied()
        effect, connection = effect_on(rule, chunks, self._faults.broker.entropy), self._connection
        delay_ms = 1000 * sum(map(len, chunks)) / effect.bytes_per_s if effect.bytes_per_s else effect.delay_ms
        if connection is not None and rule.do in (rules.DROP, rules.HOLD):
            self._faults.stalled.setdefault(connection, {})[self._request.api_key] = rule
        delaying = {} if connection is None else self._faults.delaying.setdefault(connection, {})
        delaying[self._request.api_key] = rule
        if rule.do == rules.RUN:
            yield rule.run_control()
        elif delay_ms or effect.is_held:
            yield from self._faults.hold(rule, delay_ms or None)
        delaying.pop(self._request.api_key, None)
        if effect.closes_connection:
            if connection is not None and rule.side == rules.REQUEST:
                self._faults.lost[connection] = "a fault rule has closed the connection"
            elif connection is not None and effect.chunks:
                connection.send(list(effect.chunks))
            raise _closing(rule)
        return list(effect.chunks)


def _closing(rule: Rule) -> ProtocolError:
    return ProtocolError(f"the fault rule {rule.name} applies")
