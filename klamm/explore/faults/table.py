"""The table of all faults, and the choice of those that apply to an application."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.client.producing import NewRecord
from klamm.explore.behaviour import is_generated
from klamm.explore.faults import at_requests, in_the_log, outages, second_instances
from klamm.explore.faults.at_requests import EVERY, LATER, NO_PERMISSION, REBALANCING, REFUSAL, STALL_MAX_S, Aim
from klamm.explore.faults.fault import LAST, Fault, Kind, Obstacle
from klamm.explore.faults.odd_fields import FIELDS_MAX, ODD_TEXT, copies_of, has_other_fields, incomplete_copies
from klamm.explore.faults.outages import ERROR_STATUS, NO_LEADER, NO_REPLICAS
from klamm.explore.gaps import Gap
from klamm.explore.items import item_numbers
from klamm.explore.traffic import Protocol, Traffic
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.options import Options
    from klamm.explore.run import Run

_TOPICS_MAX: Final = 3
"""How many inputs, outputs and topics in between get faults by default. Each costs about ten runs."""
_WRITES_MAX: Final = 4
"""How many writes for one record are refused by default. More than that probably come from one loop."""
_REQUESTS_MAX: Final = 10
"""How many requests to a dependency for one record are cut by default, beside the last one."""
_POLLED_REQUESTS_MAX: Final = 5
"""If an application polls a dependency, more requests than this for each record probably come from the polling."""
_PARTITIONS_MAX: Final = 2
"""An application may check only the first or the last record of a batch, and two partitions show that."""
_NTH_MAX: Final = 50
"""The last request at which a deeper search strikes. Later ones hardly differ."""
_USE_THE_COMMAND: Final = "`klamm explore` can test that."
_ACCEPT_IT: Final = "Test them with your own fault rules, and accept this gap."
_GIVE_A_BUDGET: Final = "Give `klamm explore` a --budget."
_NO_SIGNALS: Final = Obstacle(
    "Only a command can be killed or get SIGTERM.", "Start the application with cluster.run([...])."
)
_HAS_CALLERS: Final = Obstacle(
    "The application reads no topic, and has not taken up its work after a restart. So it may rightly pass a failure "
    "on to its caller, and klamm cannot tell which input it has accepted.",
    "Send the input with `klamm explore --input COMMAND`.",
)
_MAIN_WRITE_FAULTS: Final = Kind.REFUSED_WRITE, Kind.KILL_BEFORE_WRITE


class Abilities(NamedTuple):
    """What a run can do to this application.

    - `own_inputs` are the topics whose input klamm writes itself.
    - `can_repeat_input` says whether klamm knows which input must arrive, and whether that survives a restart.
    - `later_writes` are the topics to which the application still writes after the first part of its input.
    - `traffic` says how the application uses each dependency.
    - `works_without_group` says whether it has work that no consumer group divides, as an outbox relay has.
    - `brokers` is the size of the cluster, or None if each fault can choose.
    """

    is_test: bool
    can_kill: bool
    holds_back: bool
    own_inputs: Collection[str]
    can_repeat_input: bool
    later_writes: Collection[str]
    has_state: bool = False
    traffic: Mapping[str, Traffic] = {}
    works_without_group: bool = False
    has_last_part: bool = False
    brokers: int | None = None


class Plan(NamedTuple):
    """The faults that are always tried, those that need a time budget, and what cannot be tried."""

    usual: list[Fault]
    deeper: list[Fault]
    gaps: list[Gap]

    @property
    def by_name(self) -> dict[str, Fault]:
        return {each.name: each for each in self.usual + self.deeper}


def plan(behaviour: Behaviour, abilities: Abilities, options: Options) -> Plan:
    """Return the faults for an application with this behaviour."""
    table = _Table(behaviour, abilities, options)
    outputs = [topic for topic in behaviour.written if topic not in behaviour.internal]
    if abilities.is_test:  # klamm ignores a topic that never stops growing, but that may be the only one
        outputs = outputs or [*options.ignored]
    between = sorted(behaviour.internal, key=is_generated)
    usual: list[Fault] = []
    for topic in outputs[:_TOPICS_MAX] + between[:_TOPICS_MAX]:
        usual += table.at_writes(topic)
    usual += table.at_commits()
    for topic in between[:_TOPICS_MAX]:
        usual += table.at_commits_between(topic)
    usual += [*table.in_the_group(), *table.at_the_brokers(outputs), *table.at_the_disk()]
    usual += [*table.at_the_registry(), *table.with_items()]
    for name in options.dependencies:
        usual += table.at_a_dependency(name)
    for topic in behaviour.inputs[:_TOPICS_MAX]:
        usual += table.at_an_input(topic)

    further = [each for each in usual if each.limit]
    usual = [each for each in usual if not each.limit]
    for topic in outputs[_TOPICS_MAX:] + between[_TOPICS_MAX:]:
        further += _of_a_further_topic(topic, [*table.at_writes(topic), *table.at_commits_between(topic)])
    for topic in behaviour.inputs[_TOPICS_MAX:]:
        further += _of_a_further_topic(topic, table.at_an_input(topic))
    for nth in range(2, _NTH_MAX + 1):
        further += table.at_later_requests(nth, outputs + between)
    deeper = _new(further, usual)

    gaps = _gaps(usual, behaviour) + _gaps_of_odd_fields(behaviour, options)
    if options.budget_s:  # without one, the gap of the whole topic covers these
        gaps += [each.gap(*each.obstacle) for each in deeper if each.limit and each.obstacle]
    return Plan(_possible(usual), _possible(deeper), gaps)


def _of_a_further_topic(topic: str, faults: Iterable[Fault]) -> list[Fault]:
    gap = Gap(f"topic:{topic}", "By default, only three topics of each kind get faults.", _GIVE_A_BUDGET)
    return [each if each.moment or each.limit else each._replace(limit=gap) for each in faults]


def _limited(fault: Fault, subject: str, reason: str) -> Fault:
    return fault._replace(limit=Gap(subject, reason, _GIVE_A_BUDGET))


def _possible(faults: Iterable[Fault]) -> list[Fault]:
    return [each for each in faults if each.obstacle is None]


def _new(faults: Iterable[Fault], known: Iterable[Fault]) -> list[Fault]:
    """Return the first fault of each name that is not known yet."""
    known_names = {each.name for each in known}
    by_name: dict[str, Fault] = {}
    for fault in faults:
        if fault.name not in known_names:
            by_name.setdefault(fault.name, fault)
    return list(by_name.values())


def _only(faults: Iterable[Fault], *kinds: Kind) -> list[Fault]:
    return [each for each in faults if each.kind in kinds]


def _gaps(faults: Iterable[Fault], behaviour: Behaviour) -> list[Gap]:
    gaps = []
    for fault in faults:
        if fault.obstacle == _NO_SIGNALS:
            gaps.append(Gap("signals", *_NO_SIGNALS))
        elif fault.obstacle is not None:
            gaps.append(fault.gap(*fault.obstacle))
    if behaviour.is_share_member:
        gaps.append(Gap("commits", "klamm has no faults for the acknowledgements of a share group.", _ACCEPT_IT))
    # Kafka Streams flushes its producer before each commit, so it cannot commit while a write is held.
    if behaviour.commit_delay_s > STALL_MAX_S and not behaviour.is_streams:
        reason = (
            f"The application commits only after {behaviour.commit_delay_s:.0f} s, but klamm kills it within "
            f"{STALL_MAX_S:g} s of holding a write. So a commit that comes too early cannot show."
        )
        gaps.append(Gap("early-commits", reason, "Shorten its commit interval."))
    return list(dict.fromkeys(gaps))


def _gaps_of_odd_fields(behaviour: Behaviour, options: Options) -> list[Gap]:
    gaps = []
    for topic, first in behaviour.first_values.items():
        copies = copies_of(first)
        values = [each.value for each in options.seed.records.get(topic, ()) if isinstance(each, NewRecord)]
        if copies.has_further_fields or (copies.invalid and any(has_other_fields(each, first) for each in values)):
            reason = f"Only the first record of {topic} gets odd or missing fields, and only its first {FIELDS_MAX}."
            gaps.append(Gap(f"fields:{topic}", reason, "Put the record and the fields that matter first."))
    return gaps


class _Table:
    def __init__(self, behaviour: Behaviour, abilities: Abilities, options: Options) -> None:
        self._behaviour = behaviour
        self._abilities = abilities
        self._options = options
        self._outage = f"{options.outage_s:g} s"
        # The obstacles to the faults that a caller may see, that need a signal, and that need later input.
        self._caller = None if abilities.can_repeat_input else _HAS_CALLERS
        self._signal = None if abilities.can_kill else _NO_SIGNALS
        self._restart = self._caller or self._signal
        self._later_part = None
        if not abilities.holds_back:
            remedy = (
                _USE_THE_COMMAND if abilities.is_test else "That needs a service that keeps running, and two records."
            )
            self._later_part = Obstacle("klamm cannot let a part of the input arrive later.", remedy)

    # -- writes --

    def at_writes(self, topic: str) -> Iterator[Fault]:
        if topic in self._behaviour.internal and is_generated(topic):  # the library treats it like any other topic
            yield from _only(self.at_a_write(topic, 1), *_MAIN_WRITE_FAULTS)
            return
        yield from self.at_a_write(topic, 1)
        yield from self._lasting_refusals(topic)
        yield from self._refusal_with_commit(topic)
        yield from self._refusals_of_a_partition(topic)
        if is_generated(topic):
            return
        if topic in self._abilities.later_writes:
            # Much code differs once it has committed, such as a producer with an id or a table with rows.
            yield from _only(self.at_a_write(topic, LATER), *_MAIN_WRITE_FAULTS)
        # A record's second write may have other error handling than its first.
        reason = f"By default, only the first {_WRITES_MAX} writes for a record are refused."
        for nth in range(2, min(self._writes_per_record(topic), _NTH_MAX) + 1):
            for fault in _only(self.at_a_write(topic, nth), Kind.REFUSED_WRITE):
                yield fault if nth <= _WRITES_MAX else _limited(fault, f"writes:{topic}", reason)

    def _writes_per_record(self, topic: str) -> int:
        records = len(item_numbers(self._options))
        records += sum(len(self._options.seed.records.get(each, ())) for each in self._behaviour.inputs)
        if records == 0:
            return 0
        return math.ceil(self._behaviour.write_counts.get(topic, 0) / records)

    def _lasting_refusals(self, topic: str) -> Iterator[Fault]:
        aim = _write_aim(topic, EVERY)
        simpler_outage: str = Kind.BROKER_DOWN
        if topic in self._behaviour.replicated:  # Kafka accepts other writes however few replicas are in sync
            text = f"refused all writes to {topic} with {NO_REPLICAS} for {self._outage}"
            yield Fault(
                Kind.REPLICAS_DOWN, topic, text, partial(outages.keep_refusing, NO_REPLICAS, aim), obstacle=self._caller
            )
            simpler_outage = f"{Kind.REPLICAS_DOWN}:{topic}"
        text = f"refused all writes to {topic} with {NO_LEADER} for {self._outage}"
        strike = partial(outages.keep_refusing, NO_LEADER, aim)
        yield Fault(Kind.NO_LEADER, topic, text, strike, base=simpler_outage, obstacle=self._caller)
        text += ", and sent SIGTERM to the application meanwhile"
        strike = partial(outages.stop_without_leader, aim)
        base = f"{Kind.GRACEFUL_STOP}:{topic}"
        yield Fault(Kind.STOP_WITHOUT_LEADER, topic, text, strike, base=base, obstacle=self._restart)

    def _refusal_with_commit(self, topic: str) -> Iterator[Fault]:
        behaviour = self._behaviour
        if behaviour.is_classic_member and behaviour.committed and not behaviour.commits_in_transaction:
            # At the second write, an error handler has earlier work that it may commit.
            nth = min(behaviour.write_counts.get(topic, 1), 2)
            text = f"refused {_ordinal(nth)} write to {topic}, and failed the first commit with {REBALANCING}"
            strike = partial(at_requests.refuse_with_commit, _write_aim(topic, nth), self._commit_aim("", 1))
            base = f"{Kind.REFUSED_WRITE}:{topic}"
            yield Fault(Kind.REFUSED_WRITE_AND_COMMIT, topic, text, strike, base=base, obstacle=self._caller)

    def _refusals_of_a_partition(self, topic: str) -> Iterator[Fault]:
        partitions = self._behaviour.partitions.get(topic, ())
        obstacle = self._caller
        if len(partitions) < 2:
            if topic not in self._behaviour.batched:
                return
            obstacle = Obstacle(f"The application writes one partition of {topic}.", "Create the topic with two.")
        base = f"{Kind.REFUSED_WRITE}:{topic}"
        reason = f"By default, only {_PARTITIONS_MAX} partitions of a topic have a write refused alone."
        for index in partitions:
            text = f"refused the first write to {topic}-{index} with {REFUSAL}, but stored those to other partitions"
            strike = partial(at_requests.refuse, REFUSAL, Aim({"api": "Produce", "topic": topic, "partition": index}))
            fault = Fault(Kind.REFUSED_PARTITION, topic, text, strike, base=base, obstacle=obstacle, partition=index)
            yield fault if index in partitions[:_PARTITIONS_MAX] else _limited(fault, f"writes:{topic}", reason)

    def at_a_write(self, topic: str, nth: int) -> Iterator[Fault]:
        aim = _write_aim(topic, nth)
        write = f"{_ordinal(nth)} write to {topic}"
        new = partial(_at_request, topic, nth)
        text = f"refused {write} with {REFUSAL}"
        yield new(Kind.REFUSED_WRITE, text, partial(at_requests.refuse, REFUSAL, aim), self._caller)
        text = f"stored {write}, but closed the connection before the response"
        yield new(Kind.LOST_RESPONSE, text, partial(at_requests.lose_response, aim))
        text = f"held back {write}, and killed the application before that write was stored"
        yield new(Kind.KILL_BEFORE_WRITE, text, partial(at_requests.kill, "request", aim), self._restart)
        text = f"stored {write}, and killed the application before the response"
        yield new(Kind.KILL_AFTER_WRITE, text, partial(at_requests.kill, "response", aim), self._restart)
        text = f"sent SIGTERM to the application during {write}"
        yield new(Kind.GRACEFUL_STOP, text, partial(at_requests.stop, aim), self._restart)
        if self._behaviour.is_member:
            text = f"removed the application from its group during {write}, as after a long pause"
            yield new(Kind.REBALANCE_AT_WRITE, text, partial(at_requests.expel, aim))

    # -- commits and groups --

    def at_commits(self) -> Iterator[Fault]:
        behaviour = self._behaviour
        if behaviour.is_share_member:  # a share group has no committed offsets
            return
        if self._has_own_commits:
            yield from self._at_a_commit("", 1)
            yield from self._at_the_commits_of_other_groups()
        if behaviour.commits_promptly and not behaviour.is_batch:
            text = "killed the application as soon as it had committed all its input"
            fault = Fault(Kind.KILL_AFTER_COMMIT, "", text, at_requests.kill_at_the_end, obstacle=self._signal)
            fault = _at_moment(fault, LAST)
            if self._abilities.has_last_part:
                # Which commit overtakes a slow record depends on whether the last record arrives before the kill.
                before_last_record = fault._replace(strike=partial(at_requests.kill_at_the_end, holds_back=True))
                fault = fault._replace(second_form=before_last_record)
            yield fault
        if behaviour.is_transactional:
            text = "made the first transaction time out just before its commit"
            obstacle = self._caller
            if self._abilities.is_test and not behaviour.commits_in_transaction:
                obstacle = Obstacle("A transaction without offsets may be the test's own.", _USE_THE_COMMAND)
            yield Fault(Kind.TRANSACTION_TIMEOUT, "", text, at_requests.time_out_transaction, obstacle=obstacle)

    def _at_the_commits_of_other_groups(self) -> Iterator[Fault]:
        """The faults at a commit aim at one input topic, but another group may have other code."""
        behaviour = self._behaviour
        aimed = self._commit_aim("", 1).keys.get("topic")
        if aimed is None:  # they aim at the end of any transaction
            return
        reason = f"By default, only the commits in {aimed} get faults."
        for topics in behaviour.groups.values():
            inputs = [each for each in topics if each in behaviour.inputs]
            if inputs and aimed not in topics:
                for fault in self._at_a_commit(inputs[0], 1):
                    yield _limited(fault, f"commits:{inputs[0]}", reason)

    def at_commits_between(self, topic: str) -> Iterator[Fault]:
        """Yield the faults at the commits in a topic between services, or in a retry topic."""
        behaviour = self._behaviour
        if behaviour.is_share_member or behaviour.commits_in_transaction or is_generated(topic):
            return
        if topic in behaviour.committed and topic in behaviour.internal:
            yield from _only(self._at_a_commit(topic, 1), Kind.KILL_BEFORE_COMMIT, Kind.KILL_AFTER_COMMIT)

    def in_the_group(self) -> Iterator[Fault]:
        if self._behaviour.is_member and not self._behaviour.is_share_member:
            text = "let a second instance join the group while records arrived, and then stopped that instance"
            yield Fault(Kind.SECOND_MEMBER, "", text, second_instances.add_second_member, obstacle=self._later_part)
            text = "failed a heartbeat, as after a rebalance that the application has missed"
            yield Fault(Kind.FENCED_MEMBER, "", text, at_requests.fence_members, obstacle=self._later_part)
        if self._abilities.works_without_group:
            text = "ran a second instance while input arrived, and delayed a write so that both could take its work"
            obstacle = self._caller or self._later_part
            strike = second_instances.add_second_instance
            yield Fault(Kind.SECOND_INSTANCE, "", text, strike, obstacle=obstacle)

    @property
    def _has_own_commits(self) -> bool:
        """Whether the application commits. Under pytest, a transaction without offsets does not count."""
        return bool(self._behaviour.committed) or (self._behaviour.is_transactional and not self._abilities.is_test)

    def _commit_aim(self, topic: str, nth: int, api: str = "OffsetCommit") -> Aim:
        behaviour = self._behaviour
        if api == "OffsetCommit" and (behaviour.commits_in_transaction or not behaviour.committed):
            return Aim({"api": "EndTxn"}, nth)
        # The topic spares the consumers of a test, and the groups of other services.
        topics = [each for each in behaviour.committed if each in behaviour.inputs] or behaviour.committed
        return Aim({"api": api, "topic": topic or topics[0]}, nth)

    def _at_a_commit(self, topic: str, nth: int) -> Iterator[Fault]:
        behaviour = self._behaviour
        new = partial(_at_request, topic, nth)
        aim = self._commit_aim(topic, nth)
        commit = f"{_ordinal(nth)} commit"
        if topic:
            commit += f" in {topic}"
        text = f"killed the application at {commit}, before the commit was stored"
        yield new(Kind.KILL_BEFORE_COMMIT, text, partial(at_requests.kill, "request", aim), self._restart)
        text = f"stored {commit}, and killed the application before the response"
        yield new(Kind.KILL_AFTER_COMMIT, text, partial(at_requests.kill, "response", aim), self._restart)
        if not behaviour.written:
            text = f"sent SIGTERM to the application during {commit}"
            yield new(Kind.GRACEFUL_STOP, text, partial(at_requests.stop, aim), self._restart)
        if behaviour.is_member and behaviour.committed:
            text = f"removed the application from its group just before {commit}, so that the commit failed"
            yield new(
                Kind.REBALANCE_AT_COMMIT,
                text,
                partial(at_requests.expel, self._commit_aim(topic, nth, "*OffsetCommit")),
            )

    def at_later_requests(self, nth: int, topics: list[str]) -> Iterator[Fault]:
        for topic in topics:
            if nth <= self._behaviour.write_counts.get(topic, 0):
                yield from self.at_a_write(topic, nth)
        if nth <= self._behaviour.commit_count and self._has_own_commits and not self._behaviour.is_share_member:
            yield from self._at_a_commit("", nth)
        for name, traffic in self._abilities.traffic.items():
            if nth <= 2 * traffic.per_record:  # at least two records are held back
                yield from self._at_the_nth_request_to(name, nth - 1)

    # -- outages --

    def _first_request(self, outputs: list[str]) -> tuple[Aim, str]:
        if outputs:
            return _write_aim(outputs[0], 1), f"the first write to {outputs[0]}"
        if self._behaviour.committed and not self._behaviour.is_share_member:
            return self._commit_aim("", 1), "the first commit"
        return Aim({"api": "Fetch|ShareFetch"}), "the first fetch"

    def at_the_brokers(self, outputs: list[str]) -> Iterator[Fault]:
        aim, request = self._first_request(outputs)
        text = f"killed the broker during {request}, and started it again after {self._outage}"
        yield Fault(Kind.BROKER_DOWN, "", text, partial(outages.take_brokers_down, aim), obstacle=self._caller)
        text = f"restarted the broker just after {request}"
        yield Fault(Kind.BROKER_RESTART, "", text, partial(outages.restart_brokers, aim), obstacle=self._caller)
        text = f"gave all partitions and groups to another broker during {request}"
        obstacle = self._caller
        if obstacle is None and self._abilities.brokers == 1:
            obstacle = Obstacle("The cluster has one broker.", "Use @pytest.mark.klamm(brokers=2).")
        yield Fault(Kind.LEADER_CHANGE, "", text, partial(outages.change_leaders, aim), obstacle=obstacle, brokers=2)
        text = "stopped the broker that had the application's partitions and groups, and left the other two running"
        obstacle = self._caller or self._later_part
        strike = partial(outages.remove_broker, aim)
        yield Fault(Kind.BROKER_REMOVED, "", text, strike, base=Kind.LEADER_CHANGE, obstacle=obstacle, brokers=3)

    def at_the_disk(self) -> Iterator[Fault]:
        has_state_store = self._behaviour.is_streams or any(map(is_generated, self._behaviour.internal))
        if not self._abilities.has_state and not has_state_store:
            return
        obstacle = self._later_part
        if obstacle is None and not self._abilities.has_state:
            reason = "The application has state, but klamm has not seen its files."
            obstacle = Obstacle(reason, "Put them into $KLAMM_STATE_DIR.")
        text = "killed the application after a part of its input, and restarted it with an empty state directory"
        yield Fault(Kind.EMPTY_DISK, "", text, outages.empty_the_disk, obstacle=obstacle)

    # -- dependencies --

    def at_the_registry(self) -> Iterator[Fault]:
        if self._behaviour.looks_up_schemas and self._behaviour.inputs:
            aim = Aim({"api": "SchemaRegistry", "method": "GET", "path": "/schemas/*"})
            text = f"refused the first lookup of a schema in the registry with status {ERROR_STATUS}"
            yield Fault(Kind.REFUSED_SCHEMA, "", text, partial(at_requests.refuse, str(ERROR_STATUS), aim))

    def at_a_dependency(self, name: str) -> Iterator[Fault]:
        traffic = self._abilities.traffic[name]
        text = f"cut the connections to {name}, and refused new ones for {self._outage}"
        down = Fault(
            Kind.DEPENDENCY_DOWN, name, text, partial(outages.take_dependency_down, name), obstacle=self._caller
        )
        if traffic.per_record == 0:
            reason = f"The application has sent nothing through klamm to {name}."
            yield down._replace(obstacle=Obstacle(reason, f"Give it {{{name}}} as the address."))
            return
        yield down
        count = min(traffic.per_record, _POLLED_REQUESTS_MAX) if traffic.is_polled else traffic.per_record
        # The last request for a record is the one that makes its write durable, such as COMMIT.
        yield from self._at_a_request_to(name, "a request", outages.Moment(count))
        yield from self._at_the_other_requests_to(name, traffic, count)

    def _at_the_other_requests_to(self, name: str, traffic: Traffic, aimed: int) -> Iterator[Fault]:
        """Fail each request for a record, because each statement may have its own error handling.

        The faults without a moment strike at the request `aimed`, except with --input, where they strike at the one
        that has the item.
        """
        has_items = bool(self._options.input)
        limit = _POLLED_REQUESTS_MAX if traffic.is_polled else _REQUESTS_MAX
        reason = f"By default, only the first {limit} requests to {name} for a record fail."
        for nth in range(1, min(traffic.per_record, _NTH_MAX) + 1):
            if nth == aimed and (not has_items or aimed == 1):
                continue
            for fault in _only(_possible(self._at_the_nth_request_to(name, nth)), Kind.CUT_REQUEST, Kind.ERROR_STATUS):
                yield fault if nth <= limit else _limited(fault, f"requests:{name}", reason)
        # An application that stores several records together has its COMMIT only after the last of them.
        can_count = self._abilities.holds_back and not traffic.is_polled and not self._options.input
        if can_count and traffic.per_part > traffic.per_record:
            yield from _only(self._at_the_nth_request_to(name, traffic.per_part), Kind.CUT_REQUEST)

    def _at_the_nth_request_to(self, name: str, nth: int) -> Iterator[Fault]:
        for fault in self._at_a_request_to(name, f"request {nth}", outages.Moment(nth, nth)):
            yield _at_moment(fault, str(nth))

    def _at_a_request_to(self, name: str, which: str, moment: outages.Moment) -> Iterator[Fault]:
        def new(kind: Kind, text: str, strike: Callable[[str, outages.Moment, Run], bool]) -> Fault:
            return Fault(kind, name, text, partial(strike, name, moment), obstacle=self._caller)

        request = f"{which} to {name}"
        yield new(Kind.DEPENDENCY_STALL, f"left {request} without a response", outages.stall)
        yield new(Kind.CUT_REQUEST, f"cut the connection before {request} arrived", partial(outages.cut, "request"))
        text = f"passed on {request}, and cut the connection before the response"
        yield new(Kind.CUT_RESPONSE, text, partial(outages.cut, "response"))
        text = f"held {request}, and killed the application before it arrived"
        yield new(Kind.KILL_BEFORE_REQUEST, text, partial(outages.kill, "request"))
        text = f"passed on {request}, and killed the application before the response"
        yield new(Kind.KILL_AFTER_REQUEST, text, partial(outages.kill, "response"))
        fault = new(Kind.ERROR_STATUS, f"responded to {request} with status {ERROR_STATUS}", outages.respond_with_error)
        protocol = self._abilities.traffic[name].protocol
        if protocol is Protocol.HTTP_1:
            yield fault
        elif protocol is Protocol.TLS_OR_HTTP_2:
            reason = f"The application speaks TLS or HTTP/2 to {name}, so klamm cannot respond in its place."
            yield fault._replace(obstacle=Obstacle(reason, "If that is an HTTP API, let it use plain HTTP/1."))

    # -- the input --

    def with_items(self) -> Iterator[Fault]:
        if self._options.input:
            obstacle = self._later_part
            if obstacle is None and self._options.items < 3:
                obstacle = Obstacle("It needs at least three items.", "Raise --items.")
            text = "sent all items but the first at the same time"
            yield Fault(Kind.CONCURRENT_ITEMS, "", text, at_requests.send_items_at_once, obstacle=obstacle)

    def at_an_input(self, topic: str) -> Iterator[Fault]:
        yield from self._odd_records(topic)
        for fault in self._odd_logs(topic):
            if topic in self._abilities.own_inputs:
                yield fault
            else:
                remedy = "Write the input with cluster.produce, in the test function."
                yield fault._replace(obstacle=Obstacle(f"klamm does not write {topic}.", remedy))
        if not self._behaviour.is_share_member:
            strike = partial(at_requests.refuse, NO_PERMISSION, Aim({"api": "Fetch", "topic": topic}))
            yield Fault(Kind.REFUSED_FETCH, topic, f"refused the first fetch from {topic} with {NO_PERMISSION}", strike)

    def _odd_records(self, topic: str) -> Iterator[Fault]:
        new = partial(_in_the_log, topic)
        text = f"wrote a record without a value to {topic}"
        yield new(Kind.TOMBSTONE, text, partial(in_the_log.add_odd_record, None), 1)
        text = f"wrote a record to {topic} whose value cannot be parsed"
        yield new(Kind.GARBAGE, text, partial(in_the_log.add_odd_record, in_the_log.GARBAGE), 1)
        if topic in self._behaviour.first_values:
            yield self._odd_fields(topic)
        # Without a JSON object, the gap of `odd-field` says so.
        if values := incomplete_copies(self._behaviour.first_values.get(topic)):
            text = f"wrote copies of a record to {topic}, each without one of its fields"
            yield new(Kind.MISSING_FIELD, text, partial(in_the_log.add_odd_copies, values), len(values), Kind.GARBAGE)
        text = f"wrote a copy of a record to {topic}, in a transaction that it aborted"
        yield new(Kind.ABORTED_RECORD, text, partial(in_the_log.add_aborted, 1), 1)
        count = in_the_log.ABORT_COUNT
        text = f"wrote {count} transactions in a row to {topic}, and aborted them"
        yield new(Kind.REPEATED_ABORTS, text, partial(in_the_log.add_aborted, count), count, Kind.ABORTED_RECORD)
        text = f"aborted a transaction in {topic}, whose batch and marker each came alone in a fetch"
        yield new(Kind.LONE_ABORT, text, in_the_log.add_lone_abort, 1, Kind.ABORTED_RECORD)

    def _odd_fields(self, topic: str) -> Fault:
        def with_values(values: Sequence[bytes], text: str) -> Fault:
            text = f"wrote copies of a record to {topic}, each with {text} in one field"
            strike = partial(in_the_log.add_odd_copies, values)
            return _in_the_log(topic, Kind.ODD_FIELD, text, strike, len(values), Kind.GARBAGE)

        copies = copies_of(self._behaviour.first_values[topic])
        invalid = with_values(copies.invalid, f'"{ODD_TEXT}"')
        if not copies.invalid:
            reason = f"The first record of {topic} is no JSON object."
            return invalid._replace(obstacle=Obstacle(reason, "Put records with odd values into the seed."))
        # A loss cannot be proved once the application has accepted a valid copy, so the invalid ones run alone too.
        both = with_values([*copies.invalid, *copies.unstorable], "an invalid, huge or unknown value")
        return both._replace(second_form=invalid)

    def _odd_logs(self, topic: str) -> Iterator[Fault]:
        new = partial(_in_the_log, topic)
        text = f"wrote {topic} in transactions, so that some offsets have no record"
        yield new(Kind.MARKERS_AND_GAPS, text, in_the_log.write_in_transactions)
        text = f"wrote {topic} in transactions whose markers each came alone in a fetch"
        yield new(Kind.LONE_MARKERS, text, in_the_log.write_lone_markers, base=Kind.MARKERS_AND_GAPS)
        text = f"wrote {topic} in small segments, so that each fetch returned one record"
        yield new(Kind.BACKLOG, text, in_the_log.write_backlog)
        text = f"added a header of {in_the_log.PADDING_BYTES // 1000} kB to each record of {topic}"
        fault = new(Kind.LARGE_RECORDS, text, in_the_log.write_large_records)
        if self._options.engine == "klamm":  # like Kafka, it then ends a fetch response in the middle of a batch
            fault = fault._replace(settings={"klamm.lenient": "false"})
        yield fault
        text = f"wrote a batch to {topic} that lost its last records to compaction"
        fault = new(Kind.COMPACTED_BATCH, text, in_the_log.write_compacted_batch, base=Kind.MARKERS_AND_GAPS)
        yield fault._replace(obstacle=self._compaction_obstacle(topic))
        if topic in self._behaviour.committed and not self._behaviour.is_share_member:
            text = f"deleted the record at the group's committed offset in {topic}, as retention does in a long outage"
            fault = new(Kind.OFFSET_OUT_OF_RANGE, text, in_the_log.delete_at_committed_offset)
            if not self._behaviour.has_fixed_groups:
                fault = fault._replace(
                    obstacle=Obstacle("The group id differs in each run.", "Give the group a fixed id.")
                )
            yield fault

    def _compaction_obstacle(self, topic: str) -> Obstacle | None:
        if self._options.engine != "klamm":
            return Obstacle("Apache Kafka does not compact on request.", "Use klamm as the engine.")
        if self._behaviour.samples[topic]["key"] is None:
            return Obstacle(
                "Compaction needs records with keys.", f"Give the records of {topic} keys, if they can have them."
            )
        return None


def _write_aim(topic: str, nth: int) -> Aim:
    return Aim({"api": "Produce", "topic": topic}, nth)


def _in_the_log(
    topic: str,
    kind: Kind,
    text: str,
    strike: Callable[[str, Run], bool],
    odd_records: int = 0,
    base: Kind | None = None,
) -> Fault:
    fault = Fault(kind, topic, text, partial(strike, topic), odd_records)
    return fault if base is None else fault._replace(base=f"{base}:{topic}")


def _at_request(
    topic: str, nth: int, kind: Kind, text: str, strike: Callable[[Run], bool], obstacle: Obstacle | None = None
) -> Fault:
    fault = Fault(kind, topic, text, strike, obstacle=obstacle)
    if nth == 1:
        return fault
    return _at_moment(fault, "later" if nth == LATER else str(nth))


def _at_moment(fault: Fault, moment: str) -> Fault:
    return fault._replace(moment=moment, base=fault.name)


def _ordinal(nth: int) -> str:
    if nth == LATER:
        return "a later"
    if nth == 1:
        return "the first"
    if nth in (11, 12, 13):
        return f"the {nth}th"
    suffix = {1: "st", 2: "nd", 3: "rd"}.get(nth % 10, "th")
    return f"the {nth}{suffix}"
