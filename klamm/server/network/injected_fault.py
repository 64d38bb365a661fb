"""What a fault rule (`klamm/faults`) does to a request in a broker. The proxy does the same on the way to it."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from klamm.faults import rules
from klamm.faults.effects import effect_on
from klamm.faults.injected_errors import inject_error, injected_response
from klamm.faults.rule_set import RuleSet
from klamm.kproto.apis import APIS
from klamm.kproto.errors import ProtocolError
from klamm.kproto.uuids import uuid_text
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.faults.rules import Rule
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.network.responses import Encoded


class _Request(NamedTuple):
    """A `MatchedRequest`."""

    api_key: int
    version: int
    client_id: str | None
    message: Message

    def decoded_request(self) -> Message:
        return self.message


class _TopicNames(NamedTuple):
    """A `TopicLookup`."""

    broker: Broker

    def name(self, topic_id: bytes) -> str:
        topic = self.broker.metadata.image.topics.by_id.get(bytes(topic_id))
        return uuid_text(topic_id) if topic is None else topic.name


def set_rules(broker: Broker, given: Sequence[Rule]) -> None:
    """Apply these rules to the requests of clients from now on. They are from `broker_rules`."""
    broker.change_policies(faults=RuleSet(given, broker.entropy, _TopicNames(broker)) if given else None)


def fault_for(faults: RuleSet, broker: Broker, context: RequestContext, request: Message) -> InjectedFault | None:
    matched = _Request(context.api_key, context.api_version, context.client_id, request)
    rule = faults.select(context.connection_id, matched)
    return None if rule is None else InjectedFault(rule, broker, matched)


class InjectedFault:
    """The fault of one request. All methods raise ProtocolError if the connection is to be closed."""

    def __init__(self, rule: Rule, broker: Broker, request: _Request) -> None:
        self._rule, self._broker, self._request = rule, broker, request
        self.own_response: Message | None = None
        """The response with the rule's error, if the handler does not get the request."""

    def on_request(self, size: int) -> Work[bool]:
        """Whether the handler gets the request."""
        rule, request = self._rule, self._request
        if rule.do != rules.ERROR:
            return rule.side == rules.RESPONSE or bool((yield from self._sent([bytes(size + 4)], None)))
        if not rule.is_forwarded:
            if getattr(request.message, "acks", None) == 0:  # as in Kafka, there is no other way to report an error
                raise self._closing()
            self.own_response = injected_response(request.message, APIS[request.api_key], request.version, rule.error)
        return self.own_response is None

    @property
    def changes_response(self) -> bool:
        return self._rule.do == rules.ERROR and self.own_response is None

    def with_error(self, response: Message) -> Message:
        """A copy, as handlers may keep parts of their responses."""
        response = type(response).decode(response.encode(self._request.version), self._request.version)
        inject_error(response, self._rule.error)
        return response

    def on_response_bytes(self, chunks: Encoded, connection: Connection | None) -> Work[Encoded]:
        """What the client gets of the response."""
        return (yield from self._sent(chunks, connection)) if chunks and self._rule.side == rules.RESPONSE else chunks

    def _sent(self, chunks: Encoded, connection: Connection | None) -> Work[Encoded]:
        effect = effect_on(self._rule, chunks, self._broker.entropy)
        delay_ms = 1000 * sum(map(len, chunks)) / effect.bytes_per_s if effect.bytes_per_s else effect.delay_ms
        if delay_ms:
            delay: Reply[None] = Reply()
            self._broker.clock.call_later(delay_ms, partial(delay.resolve, None))
            yield delay
        if effect.closes_connection:
            if connection is not None and effect.chunks:
                connection.send(list(effect.chunks))
            raise self._closing()
        return list(effect.chunks)

    def _closing(self) -> ProtocolError:
        return ProtocolError(f"the fault rule {self._rule.name} applies")
