"""Selects the fault rules that apply to a request: `RuleSet.match` finds the candidates, and `decide` picks from them.

The two steps are separate because each broker of a cluster matches its own requests, while the rules' counters are
shared by all brokers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from klamm.faults import rules
from klamm.faults.first_batches import FirstBatches, sequences_of
from klamm.faults.item_errors import SENT_WITHOUT_ITEMS, ItemErrors, failing_items
from klamm.faults.items import Item, items_of, items_text
from klamm.faults.sessions import FetchSessionTracker
from klamm.kproto import apis
from klamm.kproto.errors import info, name_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.faults.rules import Rule
    from klamm.kproto.message_summary import TopicLookup
    from klamm.kproto.schema import Message
    from klamm.runtime.entropy import Entropy


class MatchedRequest(Protocol):
    """The parts of a request that rules can match on."""

    @property
    def api_key(self) -> int: ...

    @property
    def version(self) -> int: ...

    @property
    def client_id(self) -> str | None: ...

    def decoded_request(self) -> Message | None:
        """Decode the request body, or return None if it is malformed. Only called if a rule needs the body."""
        ...


class Candidate(NamedTuple):
    """A rule that matches a request, and the request's items that would get the rule's error.

    `items` is None if the whole request fails.
    """

    rule: Rule
    items: frozenset[Item] | None


class RuleMatch(NamedTuple):
    """The result of matching one request against all rules.

    `missed` lists the rules that match the header but not the body. `request`, `whole` and `items` are only set if the
    body had to be decoded.
    """

    candidates: list[Candidate]
    missed: list[Rule]
    request: Message | None
    whole: Message | None
    """The request, expanded to all partitions of its fetch session."""
    items: list[Item]
    is_repaired: bool
    """Whether `request` was modified to restore a share session, and must replace what the client sent."""
    behind: Mapping[Item, Rule] = {}
    """The batches that follow a producer's first one, each with the rule that has refused that."""


def decide(candidates: Iterable[Candidate], describe: Callable[[], str] = str) -> list[Candidate]:
    """Count the request as a match of each candidate rule, and return the candidates whose fault is to be injected.

    Normally only the first eligible rule applies. If that rule fails only some items, later rules can fail the
    remaining items. The callback `describe` returns a description of the request, for the rules' owner.
    """
    applied: list[Candidate] = []
    for rule, items in candidates:
        is_free = not applied or rule.do == rules.COUNT
        if items is not None and all(each.items is not None for each in applied):
            items = items.difference(*(each.items or () for each in applied))
            is_free = bool(items)
        if rule.count(is_free=is_free) and rule.do != rules.COUNT:
            applied.append(Candidate(rule, items))
            if rule.owner is not None:
                rule.owner.note_hit(rule, describe())
    return applied


def request_text(api_key: int, version: int, client_id: str | None, node_id: int, items: Iterable[Item] = ()) -> str:
    """Describe a request, as in `Produce v12 from billing at node 1: orders[0]`."""
    name = apis.APIS[api_key].name if api_key in apis.APIS else f"API {api_key}"
    header = f"{name} v{version} from {client_id} at node {node_id}"
    named = items_text(items)
    return f"{header}: {named}" if named else header


def missed_text(rule: Rule, request: str, connection_id: int) -> str:
    """Describe a request that `rule` has not matched. The connection matters only if the rule names one."""
    return request if rule.connections is None else f"{request} on connection {connection_id}"


class RuleSet:
    """An ordered list of fault rules."""

    def __init__(
        self,
        initial_rules: Sequence[Rule],
        entropy: Entropy,
        names: TopicLookup,
        sessions: FetchSessionTracker | None = None,
    ) -> None:
        self._entropy, self._names = entropy, names
        self.sessions = sessions or FetchSessionTracker()
        self._first_batches = FirstBatches()
        self.replace(initial_rules)

    def replace(self, new_rules: Sequence[Rule]) -> None:
        self.rules = list(new_rules)
        self._first_batches.keep_only(self.rules)
        for rule in new_rules:
            rule.seed_from(self._entropy)

    def match(self, connection_id: int, request: MatchedRequest, node_id: int = -1, follower_id: int = -1) -> RuleMatch:
        match = self._match_rules(connection_id, request, node_id, follower_id)
        if request.api_key != apis.PRODUCE or not self._first_batches.refused:
            return match
        message = request.decoded_request()
        behind = message and self._first_batches.take_behind(connection_id, sequences_of(message, self._names))
        if not behind:
            return match
        # A request gets only one kind of fault, and any other would let these batches through.
        candidates = [each for each in match.candidates if each.rule.do in (rules.ERROR, rules.COUNT)]
        return match._replace(candidates=candidates, request=message, whole=message, behind=behind)

    def _match_rules(self, connection_id: int, request: MatchedRequest, node_id: int, follower_id: int) -> RuleMatch:
        key, version = request.api_key, request.version
        header = key, version, request.client_id, connection_id, node_id, follower_id
        matching = [rule for rule in self.rules if rule.do != rules.CORRUPT and rule.matches_header(*header)]
        is_repaired = key == apis.SHARE_FETCH and connection_id in self.sessions.left_out
        has_error_rule = any(rule.do == rules.ERROR for rule in matching)
        needs_body = any(rule.needs_body for rule in matching) or (has_error_rule and key in SENT_WITHOUT_ITEMS)
        message = request.decoded_request() if needs_body or is_repaired else None
        if message is None:
            plain = [Candidate(rule, None) for rule in matching if not rule.needs_body]
            return RuleMatch(plain, [], None, None, [], is_repaired=False)
        if is_repaired:
            message = self.sessions.repaired(connection_id, message)
        whole = self.sessions.whole(connection_id, message)
        match = RuleMatch([], [], message, whole, items_of(whole, self._names), is_repaired)
        for rule in matching:
            if not any(map(rule.matches_item, match.items)):
                match.missed.append(rule)
            elif rule.do == rules.ERROR:
                match.candidates.append(Candidate(rule, failing_items(rule, whole, version, match.items)))
            else:
                match.candidates.append(Candidate(rule, None))
        return match

    def with_batches_behind(
        self, connection_id: int, request: MatchedRequest, match: RuleMatch, applied: list[Candidate]
    ) -> list[Candidate]:
        """Note the first batches that `decide` has refused, and add those behind earlier ones. These are no hits."""
        for rule, items in applied if request.api_key == apis.PRODUCE else ():
            is_retried = rule.do == rules.ERROR and not rule.is_forwarded and info(rule.error).retriable
            if is_retried and (message := request.decoded_request()) is not None:
                for item, batch in sequences_of(message, self._names).items():
                    if items is None or item in items:
                        self._first_batches.note_refusal(connection_id, item, batch, rule)
        return applied + [
            Candidate(rule, frozenset([item]))
            for item, rule in match.behind.items()
            if not any(each.items is None or item in each.items for each in applied)
        ]

    @property
    def awaits_retries(self) -> bool:
        """Whether a producer's first batch was refused, so that the batches behind it must be found."""
        return bool(self._first_batches.refused)

    def corrupting(self, connection_id: int, request: MatchedRequest, node_id: int) -> list[Rule]:
        """Return the rules with `do=corrupt` that match a request's header. `match` omits these rules."""
        header = request.api_key, request.version, request.client_id, connection_id, node_id
        return [
            rule
            for rule in self.rules
            if rule.do == rules.CORRUPT and not rule.is_used_up and rule.matches_header(*header)
        ]

    def describe(self, request: MatchedRequest, node_id: int, match: RuleMatch) -> str:
        """Describe a matched request with its items."""
        items = match.items
        if not items and (message := request.decoded_request()) is not None:
            items = items_of(message, self._names)
        return request_text(request.api_key, request.version, request.client_id, node_id, items)

    def item_errors(
        self, connection_id: int, match: RuleMatch, version: int, applied: Sequence[Candidate]
    ) -> ItemErrors | None:
        """Build the per-item errors of the applied rules, or return None if no rule fails individual items."""
        failing = [(rule, items) for rule, items in applied if items is not None]
        if not failing:
            return None
        assert match.whole is not None
        errors = ItemErrors(match.request, match.whole, version, failing, self._names)
        if match.whole.__schema__.key == apis.SHARE_FETCH and errors.withheld is not None:
            self.sessions.leave_out(connection_id, errors.rest, errors.withheld)
        return errors

    def report(self) -> list[str]:
        """Return one line per rule, with how many requests it matched and how many got the fault."""
        return [
            f"{rule.name}: applied to {rule.applied} of {rule.matched} matching requests"
            + (f", {name_of(rule.error)}" if rule.error else "")
            for rule in self.rules
        ]
