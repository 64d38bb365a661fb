"""Applies fault rules (`klamm/faults`) to the requests and responses that pass the proxy."""

from __future__ import annotations

import struct
from collections.abc import Collection, Sequence
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.client.operation import LOOKUP_CLIENT_ID
from klamm.faults import rules
from klamm.faults.corruption import FetchedBatches
from klamm.faults.effects import effect_on
from klamm.faults.injected_errors import inject_error, injected_response
from klamm.faults.rule_set import RuleSet, decide, request_text
from klamm.kproto.errors import ProtocolError
from klamm.proxy.addresses import Address, endpoints

if TYPE_CHECKING:
    from klamm.faults.rules import Rule
    from klamm.kproto.frame import Chunks
    from klamm.kproto.message_summary import TopicNames
    from klamm.kproto.schema import Message
    from klamm.proxy.exchange import Exchange
    from klamm.proxy.lane import Lane, QueueSlot
    from klamm.runtime.entropy import Entropy

_SIZE: Final = struct.Struct(">i")


class RequestAction(Enum):
    """What happens to a request after the rules were applied to it."""

    FORWARD = 1
    """It is sent to the server."""
    RESPOND = 2
    """The proxy sends `exchange.own_response`."""
    DROP = 3
    CLOSE = 4
    """The connection is closed."""


class Faults:
    """Applies one proxy's fault rules, and tracks the frames that they hold or delay."""

    def __init__(self, initial_rules: Sequence[Rule], entropy: Entropy, names: TopicNames) -> None:
        self.rules = RuleSet(initial_rules, entropy, names)
        self._entropy, self._names = entropy, names
        self._held: list[tuple[Rule, Lane, QueueSlot]] = []
        self._delayed: dict[QueueSlot, tuple[Rule, Lane]] = {}
        self.node_ids: dict[Address, int] = {}
        self._paused_apis: Collection[int] | None = ()
        self._paused: list[tuple[int | None, Lane, QueueSlot]] = []

    def pause(self, api_keys: Collection[int] | None) -> None:
        """Pause requests of these APIs, and resume the waiting requests of all other APIs. None pauses all APIs."""
        self._paused_apis, waiting = api_keys, self._paused
        self._paused = [(api_key, lane, held) for api_key, lane, held in waiting if self._is_paused(api_key)]
        for api_key, lane, held in waiting:
            if not self._is_paused(api_key):
                lane.ready(held)

    def _is_paused(self, api_key: int | None) -> bool:
        return self._paused_apis is None or api_key in self._paused_apis

    def wait_if_paused(self, api_key: int | None, lane: Lane) -> None:
        """If requests of the API `api_key` are paused, block the send queue `lane` until they are resumed.

        `api_key` is None if the traffic is encrypted.
        """
        if self._is_paused(api_key):
            self._paused.append((api_key, lane, lane.hold()))

    def replace(self, new_rules: Sequence[Rule]) -> None:
        """Replace the rules, and release whatever the removed rules hold or delay."""
        self.rules.replace(new_rules)
        waiting = [*self._held, *((rule, lane, held) for held, (rule, lane) in self._delayed.items())]
        self._held = [(rule, lane, held) for rule, lane, held in self._held if rule in new_rules]
        for rule, lane, held in waiting:
            if rule not in new_rules:
                held.bytes_per_s = 0
                lane.ready(held)

    def learn(self, response: Message) -> None:
        """Remember the node id of each address in a response."""
        for endpoint in endpoints(response):
            if (node_id := getattr(endpoint, "node_id", getattr(endpoint, "broker_id", -1))) >= 0:
                self.node_ids[endpoint.host, endpoint.port] = node_id

    def select(self, connection_id: int, to: Address, exchange: Exchange) -> None:
        """Choose the rule that applies to an exchange, and set `changed_frame` if the server must get a modified
        request.
        """
        if exchange.is_token or exchange.client_id == LOOKUP_CLIENT_ID:
            return
        node_id = self.node_ids.get(to, -1)
        match = self.rules.match(connection_id, exchange, node_id)
        changed = match.request if match.is_repaired else None
        applied = decide(match.candidates, partial(self.rules.describe, exchange, node_id, match))
        applied = self.rules.with_batches_behind(connection_id, exchange, match, applied)
        if applied:
            exchange.rule, exchange.fault = applied[0].rule, "; ".join(each.rule.name for each in applied)
            exchange.item_errors = self.rules.item_errors(connection_id, match, exchange.version, applied)
            if exchange.item_errors is not None:
                changed = exchange.item_errors.rest
        if changed is not None:
            assert exchange.request_frame is not None
            exchange.changed_frame = bytes(exchange.request_frame[: exchange.body_at]) + changed.encode(
                exchange.version
            )

    def corrupted(
        self, connection_id: int, to: Address, exchange: Exchange, frame: bytes | memoryview
    ) -> bytes | memoryview:
        """Return a response frame, with corrupt batches if a rule with `do=corrupt` applies and no other rule has."""
        if exchange.api is None or exchange.rule is not None or exchange.client_id == LOOKUP_CLIENT_ID:
            return frame
        node_id = self.node_ids.get(to, -1)
        if not (corrupting := self.rules.corrupting(connection_id, exchange, node_id)):
            return frame
        batches = FetchedBatches(exchange, frame, self._names)
        describe = partial(request_text, exchange.api_key, exchange.version, exchange.client_id, node_id, batches.items)
        if not (applied := decide(batches.candidates(corrupting), describe)):
            return frame
        exchange.fault = applied[0].rule.name
        return b"".join(batches.corrupted(applied[0].rule))

    def on_request(self, exchange: Exchange) -> RequestAction:
        """Decide whether the exchange's rule forwards, answers or drops the request, or closes the connection."""
        rule = exchange.rule
        assert rule is not None
        if rule.do == rules.ERROR:
            return self._respond_with_error(exchange, rule)
        if rule.withholds_request:
            return RequestAction.CLOSE if rule.do == rules.CLOSE else RequestAction.DROP
        return RequestAction.FORWARD

    def _respond_with_error(self, exchange: Exchange, rule: Rule) -> RequestAction:
        items = exchange.item_errors
        if exchange.api is None or (rule.is_forwarded if items is None else items.rest is not None):
            return RequestAction.FORWARD
        if not exchange.has_response:  # as in Kafka, the only way to report an error with acks=0
            return RequestAction.CLOSE
        response = None if items is None else items.added_to(None)
        if response is None and (request := exchange.decoded_request()) is not None:
            response = injected_response(request, exchange.api, exchange.version, rule.error)
        if response is None:
            return RequestAction.FORWARD  # the error is injected into the server's response instead
        header = _SIZE.pack(exchange.correlation_id) + bytes(exchange.api.response_header_version(exchange.version))
        exchange.own_response = header + response.encode(exchange.version)
        exchange.fault = f"{rule.name} (not sent to the server)"
        return RequestAction.RESPOND

    def send_request(self, exchange: Exchange, lane: Lane, chunks: Chunks) -> bool:
        """Send a request, and apply its fault rule to it, for example by delaying it.

        If the rule does not affect requests, this sends nothing and returns False.
        """
        rule = exchange.rule
        assert rule is not None
        if not exchange.has_response and exchange.item_errors and exchange.item_errors.withheld:
            held = lane.hold()  # as in Kafka, with acks=0 the other partitions are written before the close
            held.data, held.close_after = chunks, True
            lane.ready(held)
            return True
        if rule.do == rules.RUN and rule.side == rules.RESPONSE and not exchange.has_response:
            lane.put(*chunks)
            lane.flush()
            rule.run_control()  # with acks=0, there is no response to wait for
            return True
        if rule.side != rules.REQUEST or rule.do == rules.ERROR:
            return False
        self._send(rule, lane, lane.hold(), chunks)
        return True

    def send_response(self, exchange: Exchange, lane: Lane, held: QueueSlot, chunks: Chunks) -> None:
        """Send a response in its reserved queue slot `held`, and apply its fault rule to it."""
        rule = exchange.rule
        assert rule is not None
        if rule.do == rules.ERROR:
            held.data = self._with_error(exchange, rule, chunks)
            lane.ready(held)
        elif rule.side == rules.REQUEST:
            held.data = chunks
            lane.ready(held)
        else:
            self._send(rule, lane, held, chunks)

    @staticmethod
    def _with_error(exchange: Exchange, rule: Rule, chunks: Chunks) -> Chunks:
        frame = b"".join(chunks)[4:]
        if exchange.api is None:
            return chunks
        try:
            response = exchange.decode_response(frame)
            if exchange.item_errors is None:
                inject_error(response.message, rule.error)
            else:
                exchange.item_errors.added_to(response.message)
            body = response.message.encode(response.version)
        except ProtocolError:
            return chunks
        return (_SIZE.pack(response.start + len(body)), frame[: response.start], body)

    def _send(self, rule: Rule, lane: Lane, held: QueueSlot, chunks: Chunks) -> None:
        effect = effect_on(rule, chunks, self._entropy)
        held.data, held.bytes_per_s, held.close_after = effect.chunks, effect.bytes_per_s, effect.closes_connection
        if effect.delay_ms or effect.bytes_per_s:
            self._note_delay(rule, lane, held)
        if rule.do == rules.RUN:
            rule.run_control().then(lambda _: lane.ready(held))
        elif effect.is_held:
            self._held.append((rule, lane, held))
        elif effect.delay_ms:
            lane.ready_after(held, effect.delay_ms)
        else:
            lane.ready(held)

    def _note_delay(self, rule: Rule, lane: Lane, held: QueueSlot) -> None:
        while self._delayed:  # forget the oldest ones that have been sent
            oldest, (_, its_lane) = next(iter(self._delayed.items()))
            if not (its_lane.is_closed or (oldest.is_ready and not oldest.bytes_per_s)):
                break
            del self._delayed[oldest]
        self._delayed[held] = rule, lane

    def release(self, name: str | None = None) -> int:
        """Release the frames held by all `hold` rules, or by those named `name`. Returns the number of frames."""
        released = [(rule, lane, held) for rule, lane, held in self._held if name is None or rule.name == name]
        self._held = [entry for entry in self._held if entry not in released]
        for _, lane, held in released:
            lane.ready(held)
        return len(released)

    def forget_connection(self, connection_id: int) -> None:
        """Drop the state of a closed connection."""
        self.rules.sessions.forget_connection(connection_id)
        self._held = [(rule, lane, held) for rule, lane, held in self._held if not lane.is_closed]
