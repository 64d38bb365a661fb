"""Selects the rule that applies to a request. Probabilities draw from an `Entropy`, so a seed repeats the selection."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, Protocol

from klamm.kproto import apis
from klamm.kproto.errors import name_of
from klamm.kproto.message_summary import TopicLookup, summarize
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest

if TYPE_CHECKING:
    from klamm.faults.rules import Rule
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.runtime.entropy import Entropy

Topics = dict[str, list[int]]
"""Name -> partitions."""


_GROUP: Final = 0
"""The key type of groups in FindCoordinator."""


class MatchedRequest(Protocol):
    """What the rules read of a request."""

    @property
    def api_key(self) -> int: ...

    @property
    def version(self) -> int: ...

    @property
    def client_id(self) -> str | None: ...

    def decoded_request(self) -> Message | None:
        """The body, or None if it cannot be read. Only called if a rule depends on it."""
        ...


class RuleSet:
    """Rules in order: the first one that applies to a request is used, and each counts the requests that it matches."""

    def __init__(self, rules: Sequence[Rule], entropy: Entropy, names: TopicLookup) -> None:
        self.rules = list(rules)
        self._entropy = entropy
        self._names = names
        self._fetched: dict[int, Topics] = {}
        """Connection -> the topics of its fetch session."""

    def may_match(self, context: RequestContext) -> bool:
        """Whether any rule can match a request with this header."""
        header = context.api_key, context.api_version, context.client_id, context.connection_id
        return any(rule.matches_header(*header) for rule in self.rules)

    def select(self, connection_id: int, request: MatchedRequest) -> Rule | None:
        """The rule that applies to a request."""
        selected: Rule | None = None
        content: tuple[Topics, list[str]] | None = None
        for rule in self.rules:
            if not rule.matches_header(request.api_key, request.version, request.client_id, connection_id):
                continue
            if rule.needs_body:
                content = content or self._content(connection_id, request)
                if not (rule.matches_topics(content[0]) and rule.matches_groups(content[1])):
                    continue
            if rule.count(self._entropy.random(), is_free=selected is None):
                selected = rule
        return selected

    def _content(self, connection_id: int, request: MatchedRequest) -> tuple[Topics, list[str]]:
        """The topics and groups of a request."""
        message = request.decoded_request()
        if message is None:
            return {}, []
        summary = summarize(message, self._names)
        topics, groups = summary.topics, summary.groups
        if request.api_key == apis.FETCH:
            topics = self._in_session(connection_id, message, topics)
        elif isinstance(message, FindCoordinatorRequest) and message.key_type == _GROUP:
            groups = [message.key, *message.coordinator_keys]
        return topics, groups

    def _in_session(self, connection_id: int, request: Message, topics: Topics) -> Topics:
        """A fetch in a session (KIP-227) only names what changes; earlier requests of the connection have the rest."""
        if getattr(request, "session_epoch", -1) > 0:
            known = self._fetched.get(connection_id, {})
            topics = {name: sorted({*known.get(name, ()), *topics.get(name, ())}) for name in {**known, **topics}}
        self._fetched[connection_id] = topics
        return topics

    def forget_connection(self, connection_id: int) -> None:
        """Call this when a connection is closed."""
        self._fetched.pop(connection_id, None)

    def report(self) -> list[str]:
        """One line for each rule: how many requests it matched, and how many got the fault."""
        return [
            f"{rule.name}: applied to {rule.applied} of {rule.matched} matching requests"
            + (f", {name_of(rule.error)}" if rule.error else "")
            for rule in self.rules
        ]
