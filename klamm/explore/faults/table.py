"""The table of all faults, and the choice of those that apply to an application."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.explore.behaviour import is_generated
from klamm.explore.faults import at_requests, in_the_log, outages
from klamm.explore.faults.at_requests import LATER, REBALANCING, REFUSAL, Aim
from klamm.explore.gaps import Gap
from klamm.explore.items import item_numbers
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.options import Options
    from klamm.explore.run import Run

_TOPICS_MAX: Final = 3
"""How many inputs, outputs and topics in between get faults by default. Each costs about ten runs."""
_WRITES_MAX: Final = 4
"""How many writes for one record are refused by default. More than that probably come from one loop."""
_NTH_MAX: Final = 50
"""The last request at which a deeper search strikes. Later ones hardly differ."""
_ALWAYS_REPLAYED: Final = "refused-write", "transaction-timeout", "offset-out-of-range"
"""klamm 0.2 tried these faults in spite of their obstacles."""
_USE_THE_COMMAND: Final = "`klamm explore` can test that."
_ACCEPT_IT: Final = "Test them with your own fault rules, and accept this gap."
_NO_SIGNALS: Final = "Only a command can be killed or get SIGTERM.", "Start the application with cluster.run([...])."


class Fault(NamedTuple):
    """A fault with the sentence that describes it. `kind` selects the advice, and `name` is the argument of `--replay`.

    - `target` is a topic or a dependency, and `moment` says at which request the fault strikes, unless it is the first.
    - `odd_records` is the number of input records that the fault adds. The application may write output for them.
    - `base` is the name of the fault of which this is a harder form. It is tried only if that one has found no bug.
    - `obstacle` says why the fault cannot be tried, and how to change that.
    - `brokers` and `settings` are what its cluster needs.
    """

    kind: str
    target: str
    description: str
    strike: Callable[[Run], bool]
    odd_records: int = 0
    moment: str = ""
    base: str = ""
    obstacle: tuple[str, str] | None = None
    brokers: int = 1
    settings: Mapping[str, str] = {}

    @property
    def name(self) -> str:
        return f"{self.kind}{self.target and ':'}{self.target}{self.moment and '@'}{self.moment}"

    @property
    def is_abort(self) -> bool:
        return self.kind in ("aborted-record", "repeated-aborts", "lone-abort")

    @property
    def shifts_offsets(self) -> bool:
        """Whether the input records get other offsets than in a clean run, which shows in output that has them."""
        return bool(self.odd_records) or self.kind in (
            "markers-and-gaps", "lone-markers", "compacted-batch", "offset-out-of-range",
        )  # fmt: skip


class Abilities(NamedTuple):
    """What a run can do to this application.

    - `own_inputs` are the topics whose input klamm writes itself.
    - `can_repeat_input` says whether klamm knows which input must arrive, and whether that survives a restart.
    - `later_writes` are the topics to which the application still writes after the first part of its input.
    - `requests_per_record` says how many requests the application sends to each dependency for one input record.
    - `brokers` is the size of the cluster, or None if each fault can choose.
    """

    is_test: bool
    can_kill: bool
    holds_back: bool
    own_inputs: Collection[str]
    can_repeat_input: bool
    later_writes: Collection[str]
    has_state: bool = False
    requests_per_record: Mapping[str, int] = {}
    brokers: int | None = None


class Plan(NamedTuple):
    """The faults that are always tried, those that need a time budget, and what cannot be tried.

    `replay_only` has further faults that klamm 0.2 tried, so that its replay commands still work.
    """

    usual: list[Fault]
    deeper: list[Fault]
    replay_only: list[Fault]
    gaps: list[Gap]

    @property
    def by_name(self) -> dict[str, Fault]:
        return {each.name: each for each in self.usual + self.deeper + self.replay_only}


def plan(behaviour: Behaviour, abilities: Abilities, options: Options) -> Plan:
    """Return the faults for an application with this behaviour."""
    table = _Table(behaviour, abilities, options)
    outputs = [topic for topic in behaviour.written if topic not in behaviour.internal]
    if abilities.is_test:  # klamm ignores a topic that never stops growing, but that may be the only one
        outputs = outputs or [*options.ignored]
    between = sorted(behaviour.internal, key=is_generated)
    usual = [fault for topic in outputs[:_TOPICS_MAX] + between[:_TOPICS_MAX] for fault in table.at_writes(topic)]
    usual += [*table.at_commits(), *table.outages(outputs), *table.with_items()]
    usual += [fault for name in options.dependencies for fault in table.at_a_dependency(name)]
    usual += [fault for topic in behaviour.inputs[:_TOPICS_MAX] for fault in table.in_the_input(topic)]
    left_out = {topic: table.at_writes(topic) for topic in outputs[_TOPICS_MAX:] + between[_TOPICS_MAX:]}
    left_out |= {topic: table.in_the_input(topic) for topic in behaviour.inputs[_TOPICS_MAX:]}
    deeper = [fault for faults in left_out.values() for fault in faults]
    for nth in range(2, _NTH_MAX + 1):
        deeper += table.at_later_requests(nth, outputs + between)
    deeper = [*{fault.name: fault for fault in deeper if all(fault.name != each.name for each in usual)}.values()]
    subjects = {"signals" if each.obstacle == _NO_SIGNALS else each.name: each.obstacle for each in usual}
    gaps = [Gap(subject, *obstacle) for subject, obstacle in subjects.items() if obstacle]
    if behaviour.is_share_member:
        gaps.append(Gap("commits", "klamm has no faults for the acknowledgements of a share group.", _ACCEPT_IT))
    replay_only = [each for each in usual if each.obstacle and each.kind in _ALWAYS_REPLAYED]
    replay_only += table.at_a_transaction_without_offsets()
    names = {each.name for each in usual + deeper}
    unusual = (fault for topic in (*between, *options.ignored) for fault in table.at_a_write(topic, 1))
    replay_only += [each for each in unusual if each.name not in names and not each.obstacle]
    usual, deeper = ([each for each in part if not each.obstacle] for part in (usual, deeper))
    return Plan(usual, deeper, replay_only, gaps)


class _Table:
    def __init__(self, behaviour: Behaviour, abilities: Abilities, options: Options) -> None:
        self._behaviour, self._abilities, self._options = behaviour, abilities, options
        self._caller = self._signal = self._second_part = None
        if not abilities.can_repeat_input:
            self._caller = (
                "The application reads no topic, and has not taken up its work after a restart. So it may rightly pass "
                "a failure on to its caller, and klamm cannot tell which input it has accepted.",
                "Send the input with `klamm explore --input COMMAND`.",
            )
        if not abilities.can_kill:
            self._signal = _NO_SIGNALS
        if not abilities.holds_back:
            self._second_part = (
                "klamm cannot let a part of the input arrive later.",
                _USE_THE_COMMAND if abilities.is_test else "That needs a service that keeps running, and two records.",
            )

    # -- writes and commits --

    def at_writes(self, topic: str) -> Iterator[Fault]:
        faults = [*self.at_a_write(topic, 1)]
        if topic in self._behaviour.internal and is_generated(topic):  # the library treats it like any other topic
            faults = [fault for fault in faults if fault.kind in ("refused-write", "kill-before-write")]
        else:
            faults += self._harder_refusals(topic)
        yield from faults
        if topic in self._abilities.later_writes and not is_generated(topic):
            # Much code differs once it has committed, such as a producer with an id or a table with rows.
            later = self.at_a_write(topic, LATER)
            yield from (fault for fault in later if fault.kind in ("refused-write", "kill-before-write"))
        # A record's second write may have other error handling than its first.
        options, writes = self._options, self._behaviour.write_counts.get(topic, 0)
        records = len(item_numbers(options)) + sum(len(options.seed.records.get(e, ())) for e in self._behaviour.inputs)
        per_record = math.ceil(writes / records) if records and not is_generated(topic) else 0
        for nth in range(2, min(per_record, _WRITES_MAX) + 1):
            yield from (fault for fault in self.at_a_write(topic, nth) if fault.kind == "refused-write")

    def _harder_refusals(self, topic: str) -> Iterator[Fault]:
        behaviour, keys, base = self._behaviour, {"api": "Produce", "topic": topic}, f"refused-write:{topic}"
        if topic in behaviour.replicated:  # Kafka accepts other writes however few replicas are in sync
            text = f"refused all writes to {topic} with {outages.NO_REPLICAS} for {self._options.outage_s:g} s"
            strike = partial(outages.take_replicas_down, Aim(keys))
            yield Fault("replicas-down", topic, text, strike, obstacle=self._caller)
        if behaviour.is_classic_member and behaviour.committed and not behaviour.commits_in_transaction:
            # At the second write, an error handler has earlier work that it may commit.
            nth = min(behaviour.write_counts.get(topic, 1), 2)
            text = f"refused {_ordinal(nth)} write to {topic}, and failed the first commit with {REBALANCING}"
            strike = partial(at_requests.refuse_with_commit, Aim(keys, nth), self._commit_aim("", 1))
            yield Fault("refused-write-and-commit", topic, text, strike, base=base, obstacle=self._caller)

    def at_a_write(self, topic: str, nth: int) -> Iterator[Fault]:
        aim, write = Aim({"api": "Produce", "topic": topic}, nth), f"{_ordinal(nth)} write to {topic}"
        new, dying = partial(_at_request, topic, nth), self._caller or self._signal
        yield new("refused-write", f"refused {write} with {REFUSAL}", partial(at_requests.refuse, aim), self._caller)
        text = f"stored {write}, but closed the connection before the response"
        yield new("lost-response", text, partial(at_requests.lose_response, aim))
        text = f"held back {write}, and killed the application before that write was stored"
        yield new("kill-before-write", text, partial(at_requests.kill, "request", aim), dying)
        text = f"stored {write}, and killed the application before the response"
        yield new("kill-after-write", text, partial(at_requests.kill, "response", aim), dying)
        text = f"sent SIGTERM to the application during {write}"
        yield new("graceful-stop", text, partial(at_requests.stop, aim), dying)
        if self._behaviour.is_member:
            text = f"removed the application from its group during {write}, as after a long pause"
            yield new("rebalance-at-write", text, partial(at_requests.expel, aim))

    def at_commits(self) -> Iterator[Fault]:
        behaviour = self._behaviour
        if behaviour.is_share_member:  # a share group has no committed offsets
            return
        if self._has_own_commits:
            yield from self._at_a_commit("", 1)
        for topic in behaviour.committed if not behaviour.commits_in_transaction else ():
            if topic in behaviour.internal[:_TOPICS_MAX] and not is_generated(topic):
                yield from (fault for fault in self._at_a_commit(topic, 1) if fault.kind.startswith("kill"))
        if behaviour.commits_promptly and not behaviour.is_batch:
            text = "killed the application as soon as it had committed all its input"
            yield Fault(
                "kill-after-commit", "", text, at_requests.kill_at_the_end,
                moment="last", base="kill-after-commit", obstacle=self._signal,
            )  # fmt: skip
        if behaviour.is_transactional:
            text, obstacle = "made the first transaction time out just before its commit", self._caller
            if self._abilities.is_test and not behaviour.commits_in_transaction:
                obstacle = "A transaction without offsets may be the test's own.", _USE_THE_COMMAND
            yield Fault("transaction-timeout", "", text, at_requests.time_out_transaction, obstacle=obstacle)
        if behaviour.is_member:
            text = "let a second instance join the group while records arrived, and then stopped that instance"
            yield Fault("second-member", "", text, at_requests.add_second_member, obstacle=self._second_part)
            text = "failed a heartbeat, as after a rebalance that the application has missed"
            yield Fault("fenced-member", "", text, at_requests.fence_members, obstacle=self._second_part)

    @property
    def _has_own_commits(self) -> bool:
        """Whether the application commits. Under pytest, a transaction without offsets does not count."""
        return bool(self._behaviour.committed) or (self._behaviour.is_transactional and not self._abilities.is_test)

    def at_a_transaction_without_offsets(self) -> Iterator[Fault]:
        """Yield the faults at the end of a transaction that may be the test's own."""
        if self._behaviour.is_transactional and not (self._has_own_commits or self._behaviour.is_share_member):
            yield from (fault for fault in self._at_a_commit("", 1) if not fault.obstacle)

    def _commit_aim(self, topic: str, nth: int, api: str = "OffsetCommit") -> Aim:
        behaviour = self._behaviour
        if api == "OffsetCommit" and (behaviour.commits_in_transaction or not behaviour.committed):
            return Aim({"api": "EndTxn"}, nth)
        # The topic spares the consumers of a test, and the groups of other services.
        topics = [each for each in behaviour.committed if each in behaviour.inputs] or behaviour.committed
        return Aim({"api": api, "topic": topic or topics[0]}, nth)

    def _at_a_commit(self, topic: str, nth: int) -> Iterator[Fault]:
        behaviour, new = self._behaviour, partial(_at_request, topic, nth)
        aim, dying = self._commit_aim(topic, nth), self._caller or self._signal
        commit = f"{_ordinal(nth)} commit{topic and ' in '}{topic}"
        text = f"killed the application at {commit}, before the commit was stored"
        yield new("kill-before-commit", text, partial(at_requests.kill, "request", aim), dying)
        text = f"stored {commit}, and killed the application before the response"
        yield new("kill-after-commit", text, partial(at_requests.kill, "response", aim), dying)
        if not behaviour.written:
            text = f"sent SIGTERM to the application during {commit}"
            yield new("graceful-stop", text, partial(at_requests.stop, aim), dying)
        if behaviour.is_member and behaviour.committed:
            text = f"removed the application from its group just before {commit}, so that the commit failed"
            yield new(
                "rebalance-at-commit", text, partial(at_requests.expel, self._commit_aim(topic, nth, "*OffsetCommit"))
            )

    def at_later_requests(self, nth: int, topics: list[str]) -> Iterator[Fault]:
        for topic in topics:
            if nth <= self._behaviour.write_counts.get(topic, 0):
                yield from self.at_a_write(topic, nth)
        if nth <= self._behaviour.commit_count and self._has_own_commits and not self._behaviour.is_share_member:
            yield from self._at_a_commit("", nth)
        for name, count in self._abilities.requests_per_record.items():
            if nth <= 2 * count:  # at least two records are held back
                yield from self._at_a_request_to(name, nth - 1, str(nth - 1))

    # -- outages --

    def outages(self, outputs: list[str]) -> Iterator[Fault]:
        behaviour, abilities = self._behaviour, self._abilities
        if outputs:
            aim, request = Aim({"api": "Produce", "topic": outputs[0]}), f"the first write to {outputs[0]}"
        elif behaviour.committed and not behaviour.is_share_member:
            aim, request = self._commit_aim("", 1), "the first commit"
        else:
            aim, request = Aim({"api": "Fetch|ShareFetch"}), "the first fetch"
        text = f"killed the broker during {request}, and started it again after {self._options.outage_s:g} s"
        yield Fault("broker-down", "", text, partial(outages.take_brokers_down, aim), obstacle=self._caller)
        text = f"restarted the broker just after {request}"
        yield Fault("broker-restart", "", text, partial(outages.restart_brokers, aim), obstacle=self._caller)
        text = f"gave all partitions and groups to another broker during {request}"
        alone = (
            ("The cluster has one broker.", "Use @pytest.mark.klamm(brokers=2).") if abilities.brokers == 1 else None
        )
        strike = partial(outages.change_leaders, aim)
        yield Fault("leader-change", "", text, strike, obstacle=self._caller or alone, brokers=2)
        text = "stopped the broker that had the application's partitions and groups, and left the other two running"
        obstacle: tuple[str, str] | None = self._caller or self._second_part
        strike = partial(outages.remove_broker, aim)
        yield Fault("broker-removed", "", text, strike, base="leader-change", obstacle=obstacle, brokers=3)
        if abilities.has_state or behaviour.is_streams or any(map(is_generated, behaviour.internal)):
            text = "killed the application after a part of its input, and restarted it with an empty state directory"
            elsewhere = (
                "The application has state, but klamm has not seen its files.",
                "Put them into $KLAMM_STATE_DIR.",
            )
            obstacle = self._second_part or (None if abilities.has_state else elsewhere)
            yield Fault("empty-disk", "", text, outages.empty_the_disk, obstacle=obstacle)

    def at_a_dependency(self, name: str) -> Iterator[Fault]:
        count = self._abilities.requests_per_record[name]
        text = f"cut the connections to {name}, and refused new ones for {self._options.outage_s:g} s"
        unused = f"The application has sent nothing through klamm to {name}.", f"Give it {{{name}}} as the address."
        strike, obstacle = partial(outages.take_dependency_down, name), self._caller if count else unused
        yield Fault("dependency-down", name, text, strike, obstacle=obstacle)
        if count:  # the last request for a record is the one that makes its write durable, such as COMMIT
            yield from self._at_a_request_to(name, count, "")
        # Each statement may have its own error handling. The plain `cut-request` strikes at the last request, except
        # with --input, where it strikes at the one that has the item.
        last = count if self._options.input and count > 1 else count - 1
        for nth in range(1, last + 1):
            yield from (fault for fault in self._at_a_request_to(name, nth, str(nth)) if fault.kind == "cut-request")

    def _at_a_request_to(self, name: str, nth: int, moment: str) -> Iterator[Fault]:
        request = f"{f'request {moment}' if moment else 'a request'} to {name}"
        for kind, text, strike in (
            (
                "dependency-stall",
                f"held {request} for {self._options.outage_s:g} s, and then cut its connection",
                outages.stall,
            ),
            ("cut-request", f"cut the connection before {request} arrived", partial(outages.cut, "request")),
            (
                "cut-response",
                f"passed on {request}, and cut the connection before the response",
                partial(outages.cut, "response"),
            ),
            (
                "kill-before-request",
                f"held {request}, and killed the application before it arrived",
                partial(outages.kill, "request"),
            ),
            (
                "kill-after-request",
                f"passed on {request}, and killed the application before the response",
                partial(outages.kill, "response"),
            ),
        ):
            base = f"{kind}:{name}" if moment else ""
            at = outages.Moment(nth, nth if moment else 1)
            yield Fault(kind, name, text, partial(strike, name, at), moment=moment, base=base, obstacle=self._caller)

    # -- the input --

    def with_items(self) -> Iterator[Fault]:
        if self._options.input:
            few = ("It needs at least three items.", "Raise --items.") if self._options.items < 3 else None
            text = "sent all items but the first at the same time"
            yield Fault("concurrent-items", "", text, at_requests.send_items_at_once, obstacle=self._second_part or few)

    def in_the_input(self, topic: str) -> Iterator[Fault]:
        def new(
            kind: str, text: str, strike: Callable[[str, Run], bool], odd_records: int = 0, base: str = ""
        ) -> Fault:
            return Fault(kind, topic, text, partial(strike, topic), odd_records, base=base and f"{base}:{topic}")

        odd, aborted = in_the_log.add_odd_record, in_the_log.add_aborted
        yield new("tombstone", f"wrote a record without a value to {topic}", partial(odd, None), 1)
        text = f"wrote a record to {topic} whose value cannot be parsed"
        yield new("garbage", text, partial(odd, in_the_log.GARBAGE), 1)
        text = f"wrote a copy of a record to {topic}, in a transaction that it aborted"
        yield new("aborted-record", text, partial(aborted, 1), 1)
        text = f"wrote {in_the_log.ABORTS} transactions in a row to {topic}, and aborted them"
        yield new("repeated-aborts", text, partial(aborted, in_the_log.ABORTS), in_the_log.ABORTS, "aborted-record")
        text = f"aborted a transaction in {topic}, whose batch and marker each came alone in a fetch"
        yield new("lone-abort", text, in_the_log.add_lone_abort, 1, "aborted-record")
        obstacle = None
        if topic not in self._abilities.own_inputs:
            obstacle = f"klamm does not write {topic}.", "Write the input with cluster.produce, in the test function."
        for kind, text, strike, base in (
            (
                "markers-and-gaps",
                "in transactions, so that some offsets have no record",
                in_the_log.write_in_transactions,
                "",
            ),
            (
                "lone-markers",
                "in transactions whose markers each came alone in a fetch",
                in_the_log.write_lone_markers,
                "markers-and-gaps",
            ),
            ("backlog", "in small segments, so that each fetch returned one record", in_the_log.write_backlog, ""),
        ):
            yield new(kind, f"wrote {topic} {text}", strike, base=base)._replace(obstacle=obstacle)
        text = f"added a header of {in_the_log.PADDING_BYTES // 1000} kB to each record of {topic}"
        # Like Kafka, klamm then ends a fetch response in the middle of a batch.
        strict = {"klamm.lenient": "false"} if self._options.engine == "klamm" else {}
        yield new("large-records", text, in_the_log.write_large_records)._replace(obstacle=obstacle, settings=strict)
        text = f"wrote a batch to {topic} that lost its last records to compaction"
        fault = new("compacted-batch", text, in_the_log.write_compacted_batch, base="markers-and-gaps")
        yield fault._replace(obstacle=obstacle or self._compaction_obstacle(topic))
        if topic in self._behaviour.committed and not self._behaviour.is_share_member:
            text = (
                f"deleted the record at the group's committed offset in {topic}, as retention does during a long outage"
            )
            if not self._behaviour.has_fixed_groups:
                obstacle = obstacle or ("The group id differs in each run.", "Give the group a fixed id.")
            yield new("offset-out-of-range", text, in_the_log.delete_at_committed_offset)._replace(obstacle=obstacle)

    def _compaction_obstacle(self, topic: str) -> tuple[str, str] | None:
        if self._options.engine != "klamm":
            return "Apache Kafka does not compact on request.", "Use klamm as the engine."
        if self._behaviour.samples[topic]["key"] is None:
            return "Compaction needs records with keys.", f"Give the records of {topic} keys, if they can have them."
        return None


def _at_request(
    topic: str, nth: int, kind: str, text: str, strike: Callable[[Run], bool], obstacle: tuple[str, str] | None = None
) -> Fault:
    fault = Fault(kind, topic, text, strike, obstacle=obstacle)
    return fault if nth == 1 else fault._replace(moment="later" if nth == LATER else str(nth), base=fault.name)


def _ordinal(nth: int) -> str:
    if nth <= 1:
        return "a later" if nth == LATER else "the first"
    return f"the {nth}{'th' if nth // 10 == 1 else {1: 'st', 2: 'nd', 3: 'rd'}.get(nth % 10, 'th')}"
