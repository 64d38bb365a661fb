"""Checks that controls see all that a client has been told, and that clients see all that a control has reported.

In each round, librdkafka changes the cluster and a control reads it at once, or the other way round. The model is
built only from the acknowledgements. For example:

    python -m tests.control.told_rounds --rounds 2000 --process
"""

import argparse
import random
import warnings
from collections import Counter
from contextlib import closing, contextmanager
from datetime import UTC, datetime

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, IsolationLevel, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic, OffsetSpec

from compat.harness.waiting import wait_until
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.testing import Cluster, ControlError, KlammWarning
from klamm.testing.wire import WireClient
from tests.server.shares.share_member import ShareMember, topic_id_of

TOPIC, GROUP, PARTITIONS = "ledger", "billing", range(3)
SHARED_TOPIC, SHARE_GROUP = "jobs", "workers"
TIMEOUT_S = 60
ALREADY_DONE = ("TOPIC_ALREADY_EXISTS", "INVALID_PARTITIONS", "UNKNOWN_TOPIC_OR_PART")
"""The errors of a change that was sent twice, as happens if the active controller changes on a busy machine."""


class WrongAnswerError(Exception):
    pass


def expect(seen, wanted):
    if seen != wanted:
        raise WrongAnswerError(f"{seen!r:.300} instead of {wanted!r:.300}")


class Rounds:
    """The clients, and what they have been told."""

    def __init__(self, cluster, seed, consumer, *, has_settlements):
        self.cluster, self.random, self.consumer = cluster, random.Random(seed), consumer
        config = cluster.client_config | {"log_level": 0}
        sending = config | {"linger.ms": 0, "retry.backoff.ms": 10, "socket.nagle.disable": True}
        self.admin = AdminClient(config)
        self.plain = {acks: Producer(sending | {"acks": acks}) for acks in ("1", "all")}
        self.transactional = Producer(sending | {"transactional.id": "pay"})
        self.transactional.init_transactions(TIMEOUT_S)
        self.visible = {index: [] for index in PARTITIONS}
        """The offsets of the committed records."""
        self.ends, self.starts = dict.fromkeys(PARTITIONS, 0), dict.fromkeys(PARTITIONS, 0)
        self.committed = dict.fromkeys(PARTITIONS, 0)
        self.other, self.other_partitions = "other-0", 0
        """A second topic for changes of the metadata. With 0 partitions, it does not exist."""
        self.accepted = 0 if has_settlements else None
        """The number of records that the share group has accepted."""
        consumer.commit(offsets=self._positions(self.committed), asynchronous=False)

    def _positions(self, offsets):
        return [TopicPartition(TOPIC, index, offset) for index, offset in offsets.items()]

    def _send(self, producer):
        """Write a record to some partitions, and return the offsets by partition."""
        reports = []
        for index in self.random.sample(PARTITIONS, self.random.randint(1, 3)):
            producer.produce(TOPIC, b"debit", partition=index, on_delivery=lambda *report: reports.append(report))
        assert producer.flush(TIMEOUT_S) == 0 and not any(error for error, _ in reports), reports
        return {message.partition(): message.offset() for _, message in reports}

    def _written(self, offsets, *, is_visible=True, has_marker=False):
        for index, offset in offsets.items():
            self.ends[index] = offset + 1 + has_marker
            if is_visible:
                self.visible[index].append(offset)

    def _deleted(self, starts):
        self.starts |= starts
        for index, start in starts.items():
            self.visible[index] = [offset for offset in self.visible[index] if offset >= start]

    def _some_offsets(self):
        return {index: self.random.randint(self.starts[index], self.ends[index]) for index in PARTITIONS}

    def _new_name(self):
        self.other = f"other-{self.random.randrange(10**9)}"
        return self.other

    # -- a client writes --

    def client_writes_with_acks_1(self):
        self._written(self._send(self.plain["1"]))

    def client_writes_with_acks_all(self):
        self._written(self._send(self.plain["all"]))

    def client_commits_a_transaction(self):
        self.transactional.begin_transaction()
        offsets, self.committed = self._send(self.transactional), self._some_offsets()
        member = self.consumer.consumer_group_metadata()
        self.transactional.send_offsets_to_transaction(self._positions(self.committed), member, TIMEOUT_S)
        self.transactional.commit_transaction(TIMEOUT_S)
        self._written(offsets, has_marker=True)

    def client_aborts_a_transaction(self):
        self.transactional.begin_transaction()
        offsets = self._send(self.transactional)
        behind = self._send(self.plain["all"])
        self.transactional.abort_transaction(TIMEOUT_S)
        self._written(offsets, is_visible=False)
        self._written(behind)
        for index in offsets:
            self.ends[index] += 1

    def client_commits_offsets(self):
        self.committed = self._some_offsets()
        self.consumer.commit(offsets=self._positions(self.committed), asynchronous=False)

    def client_deletes_records(self):
        starts = self._some_offsets()
        for future in self.admin.delete_records(self._positions(starts)).values():
            future.result(TIMEOUT_S)
        self._deleted(starts)

    def client_changes_a_topic(self):
        if not self.other_partitions:
            futures, self.other_partitions = self.admin.create_topics([NewTopic(self._new_name(), 1, 3)]), 1
        elif self.other_partitions == 1:
            futures, self.other_partitions = self.admin.create_partitions([NewPartitions(self.other, 2)]), 2
        else:
            futures, self.other_partitions = self.admin.delete_topics([self.other]), 0
        error = futures[self.other].exception(TIMEOUT_S)
        assert error is None or error.args[0].name() in ALREADY_DONE, error

    def client_accepts_a_shared_record(self):
        self.cluster.produce(SHARED_TOPIC, "job")
        with WireClient(self.cluster.nodes[self.cluster.leader(SHARED_TOPIC, 0)].bootstrap_servers) as client:
            member = ShareMember(client, SHARE_GROUP, topic_id_of(client, SHARED_TOPIC), f"m{self.accepted}")
            ((first, last, _),) = wait_until(member.fetch, timeout_s=TIMEOUT_S)
            assert member.acknowledge(first, last) == 0
        self.accepted += 1

    # -- a control reads --

    def control_shows_settlements(self):
        expect(self.cluster.settlements(SHARE_GROUP)["accepted"], self.accepted)

    def _count(self):
        return sum(map(len, self.visible.values()))

    def _lags(self):
        return [sum(offset >= self.committed[index] for offset in self.visible[index]) for index in PARTITIONS]

    def control_lists_records(self):
        wanted = [(index, offset) for index in PARTITIONS for offset in self.visible[index]]
        expect([(record.partition, record.offset) for record in self.cluster.records(TOPIC)], wanted)

    def control_filters_records(self):
        index = self.random.choice(PARTITIONS)
        records = self.cluster.records(TOPIC, index, where=lambda record: record.value == b"debit", count=0)
        expect([record.offset for record in records], self.visible[index])

    def control_counts_records(self):
        expect(self.cluster.wait(topic=TOPIC, max_records=self._count())["records"], self._count())

    def control_shows_offsets(self):
        rows = self.cluster.offsets(GROUP)["partitions"]
        wanted = list(zip(self.committed.values(), self._lags(), self.ends.values(), strict=True))
        expect([(row["offset"], row["lag"], row["end"]) for row in rows], wanted)

    def control_waits_for_the_lag(self):
        rows = self.cluster.wait(group=GROUP, topic=TOPIC, lag=10**6)["partitions"]
        wanted = list(zip(self.committed.values(), self._lags(), strict=True))
        expect([(row["offset"], row["lag"]) for row in rows], wanted)

    def control_seeks_to_the_end(self):
        rows = self.cluster.seek("audit", TOPIC, to="latest")["partitions"]
        expect([row["offset"] for row in rows], list(self.ends.values()))

    def control_deletes_all_records(self):
        starts = {row["partition"]: row["offset"] for row in self.cluster.delete_records(TOPIC)["partitions"]}
        self._deleted(starts)
        expect(starts, self.ends)

    def control_reports(self):
        # Analysing all earlier requests takes long. A report omits what it cannot read within a share of its timeout.
        report = self.cluster.report(since=datetime.now(UTC), timeout=TIMEOUT_S)
        counts = {row["topic"]: row for row in report["topics"]}
        expect(counts[TOPIC]["records"], self._count())
        expect(counts.get(self.other, {"partitions": 0})["partitions"], self.other_partitions)
        (group,) = [row for row in report["groups"] if row["group"] == GROUP]
        expect([row["offset"] for row in group["partitions"]], list(self.committed.values()))

    def control_lists_topics(self):
        expect(self.other in self.cluster.topics(), self.other_partitions > 0)

    def control_uses_the_last_partition(self):
        if not self.other_partitions:
            return
        last = self.other_partitions - 1
        use = self.random.choice(
            [
                lambda: self.cluster.records(self.other, last),
                lambda: self.cluster.leader(self.other, last),
                lambda: self.cluster.produce(self.other, "tea", partition=last),
                lambda: self.cluster.delete_records(self.other, last),
                lambda: self.cluster.seek("audit", self.other, last, to="latest"),
            ]
        )
        use()

    # -- a control writes --

    def control_produces(self):
        state, index = self.random.choice([None, "committed", "aborted", "open"]), self.random.choice(PARTITIONS)
        result = self.cluster.produce(TOPIC, "debit", partition=index, transaction=state)
        if state == "open":
            self.cluster.end_transaction(result["transactional_id"])
        offsets = {index: result["records"][0]["offset"]}
        self._written(offsets, is_visible=state != "aborted", has_marker=state is not None)

    def control_seeks(self):
        index = self.random.choice(PARTITIONS)
        self.committed[index] = self._some_offsets()[index]
        self.cluster.seek(GROUP, TOPIC, index, to=self.committed[index])

    def control_deletes_some_records(self):
        index = self.random.choice(PARTITIONS)
        start = self._some_offsets()[index]
        self.cluster.delete_records(TOPIC, index, before=start)
        self._deleted({index: start})

    def control_changes_a_topic(self):
        if not self.other_partitions:
            self.cluster.create_topic(self._new_name())
        elif self.other_partitions == 1:
            self.cluster.add_partitions(self.other, 2)
        else:
            self.cluster.delete_topic(self.other)
        self.other_partitions = (self.other_partitions + 1) % 3

    # -- a client reads --

    def _offsets(self, spec):
        wanted = {TopicPartition(TOPIC, index): spec for index in PARTITIONS}
        futures = self.admin.list_offsets(wanted, isolation_level=IsolationLevel.READ_COMMITTED)
        return {key.partition: future.result(TIMEOUT_S).offset for key, future in futures.items()}

    def client_reads_everything(self):
        for node in self.cluster.nodes.values():
            with WireClient(node.bootstrap_servers) as client:
                topics = client.ask(MetadataRequest(topics=None), 12, MetadataResponse).topics
            expect(sum(len(row.partitions) for row in topics if row.name == self.other), self.other_partitions)
        expect(self._offsets(OffsetSpec.latest()), self.ends)
        expect(self._offsets(OffsetSpec.earliest()), self.starts)
        request = ConsumerGroupTopicPartitions(GROUP, [TopicPartition(TOPIC, index) for index in PARTITIONS])
        rows = self.admin.list_consumer_group_offsets([request])[GROUP].result(TIMEOUT_S).topic_partitions
        expect({row.partition: row.offset for row in rows}, self.committed)

    # -- rounds --

    def choose(self):
        """Return a change, and a read that could miss it."""
        if self.accepted is not None and self.random.random() < 0.05:
            return self.client_accepts_a_shared_record, self.control_shows_settlements
        if self.random.random() < 0.2:
            changes = [self.control_produces, self.control_seeks, self.control_deletes_some_records]
            return self.random.choice([*changes, self.control_changes_a_topic]), self.client_reads_everything
        if self.random.random() < 0.25:
            reads = [self.control_lists_topics, self.control_reports, self.control_uses_the_last_partition]
            return self.client_changes_a_topic, self.random.choice(reads)
        changes = [
            self.client_writes_with_acks_1,
            self.client_writes_with_acks_all,
            self.client_commits_a_transaction,
            self.client_commits_a_transaction,
            self.client_aborts_a_transaction,
            self.client_commits_offsets,
            self.client_deletes_records,
        ]
        reads = [
            self.control_lists_records,
            self.control_filters_records,
            self.control_counts_records,
            self.control_shows_offsets,
            self.control_waits_for_the_lag,
            self.control_seeks_to_the_end,
            self.control_deletes_all_records,
            self.control_reports,
        ]
        return self.random.choice(changes), self.random.choice(reads)

    def is_settled(self):
        try:
            self.client_reads_everything()
        except WrongAnswerError:
            return False
        return True

    def run(self, count):
        """Run rounds, and return the wrong answers as (change, read, message). A warning counts as one too."""
        wrong = []
        for _ in range(count):
            change, read = self.choose()
            change()
            with warnings.catch_warnings():
                warnings.simplefilter("error", KlammWarning)
                warnings.filterwarnings("ignore", ".*no client has fetched")  # which is true: the group only commits
                try:
                    read()
                except (WrongAnswerError, ControlError, KafkaError, KlammWarning) as error:
                    wrong.append((change.__name__, read.__name__, str(error)))
            wait_until(self.is_settled, timeout_s=TIMEOUT_S)
        return wrong


@contextmanager
def started_rounds(seed, *, delay_ms=0, **options):
    """Start three brokers, whose followers are `delay_ms` slow."""
    config = {
        "auto.create.topics.enable": False,
        # No node fails in these rounds, so a stall of a busy machine must not count as a failure.
        "replica.lag.time.max.ms": 60_000,
        "broker.session.timeout.ms": 60_000,
    }
    with (
        Cluster(brokers=3, topics=[f"{TOPIC}:3:3"], config=config, **options) as cluster,
        closing(Consumer(cluster.client_config | {"group.id": GROUP, "log_level": 0})) as consumer,
    ):
        rounds = Rounds(cluster, seed, consumer, has_settlements=options.get("engine", "klamm") == "klamm")
        if rounds.accepted is not None:
            cluster.create_topic(SHARED_TOPIC)
            cluster.seek(SHARE_GROUP, SHARED_TOPIC, to="earliest", type="share")
        if delay_ms:
            cluster.fault("delay", follower="*", ms=delay_ms)
        yield rounds


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--delay-ms", type=int, default=0, help="how slow the followers are")
    parser.add_argument("--process", action="store_true", help="run each broker in its own process")
    parser.add_argument("--engine", choices=["klamm", "kafka"], default="klamm")
    args = parser.parse_args()
    with started_rounds(args.seed, delay_ms=args.delay_ms, process=args.process or None, engine=args.engine) as rounds:
        wrong = rounds.run(args.rounds)
    examples = {(change, read): message for change, read, message in wrong}
    for (change, read), count in sorted(Counter(row[:2] for row in wrong).items()):
        print(f"{count} x {change}, {read}: {examples[change, read]}")
    print(f"{len(wrong)} wrong answers in {args.rounds} rounds")
    return int(bool(wrong) or args.rounds < 1)


if __name__ == "__main__":
    raise SystemExit(main())
