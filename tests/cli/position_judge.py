"""Judges positions, counts and lag on an untidy topic. librdkafka says what is right.

A documented position must give the right records. A near miss, such as seconds in place of milliseconds, must be
understood, refused or warned about.
"""

import json
import random
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta, timezone
from itertools import count
from typing import NamedTuple
from urllib.parse import urlencode

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from compat.features.commands.in_process import klamm
from compat.harness.waiting import wait_until
from tests.cli.stuck_transactions import short_transaction_waits
from tests.console.running import Console
from tests.untidy_topics import UntidyTopic, read_topic

_TIMEOUT_S = 60
_MINUTE_MS = 60_000
_DAY_MS = 86_400_000


class Meant(NamedTuple):
    """A position as a user types it, and what the user means. `form` names the spelling."""

    form: str
    text: str
    kind: str
    value: int = 0
    is_near_miss: bool = False


class Outcome(NamedTuple):
    """What a route has done. `result` is None if it has refused."""

    result: object
    has_warned: bool


def _moment(time_ms, zone=UTC):
    return datetime.fromtimestamp(time_ms / 1000, zone)


def _now_ms():
    return time.time_ns() // 1_000_000


def documented_times(chance, time_ms):
    zone = timezone(timedelta(minutes=chance.choice([-480, 330, 540])))
    spellings = {
        "@ms": f"@{time_ms}",
        "time in UTC": _moment(time_ms).isoformat(timespec="milliseconds").replace("+00:00", "Z"),
        "time with a zone": _moment(time_ms, zone).isoformat(timespec="milliseconds"),
        "time without a zone": _moment(time_ms).replace(tzinfo=None).isoformat(timespec="milliseconds"),
    }
    return [Meant(form, text, "time", time_ms) for form, text in spellings.items()]


def near_misses(time_ms):
    """Return misspellings of a time, which is a whole minute."""
    moment, midnight_ms = _moment(time_ms), time_ms - time_ms % _DAY_MS
    east = timezone(timedelta(milliseconds=-time_ms % _DAY_MS))  # where that time is midnight
    local = _moment(time_ms, east).isoformat()
    spellings = {
        "ms without @": (str(time_ms), time_ms),
        "seconds without @": (str(time_ms // 1000), time_ms),
        "@seconds": (f"@{time_ms // 1000}", time_ms),
        "@microseconds": (f"@{time_ms * 1000}", time_ms),
        "date without dashes": (f"{moment:%Y%m%d}", midnight_ms),
        "time without punctuation": (f"{moment:%Y%m%d%H%M%S}", time_ms),
        "date with a zone": (local[:10] + local[-6:], time_ms),
        "time with a space": (f"{moment:%Y-%m-%d %H:%M}", time_ms),
        "time with a dot": (f"{moment:%Y-%m-%dT%H.%M}", time_ms),
        "day first": (f"{moment:%d.%m.%Y}", midnight_ms),
        "future year": (f"{moment.year + 180}{moment:-%m-%dT%H:%M}", time_ms),
        "ancient year": (f"{moment.year - 1000}{moment:-%m-%dT%H:%M}", time_ms),
    }
    return [Meant(form, text, "time", meant_ms, is_near_miss=True) for form, (text, meant_ms) in spellings.items()]


class Judge:
    """Creates an untidy topic, and tries routes on it. `faults` maps each kind of wrong result to an example."""

    def __init__(self, cluster, seed):
        self.cluster, self.chance, self.name = cluster, random.Random(seed), f"untidy-{seed}"
        self.topic = UntidyTopic(cluster, self.name, seed)
        self.indexes = range(self.topic.partition_count)
        self.admin = AdminClient(cluster.client_config | {"log_level": 0})
        self.faults = {}
        self.verdict_count = 0
        self._group_numbers = count()
        self._read_again()
        self.uncommitted = read_topic(cluster.client_config, self.name, isolation="read_uncommitted")

    # -- what librdkafka says

    def _read_again(self):
        self.records = read_topic(self.cluster.client_config, self.name)
        self.starts, self.ends = self._listed(OffsetSpec.earliest()), self._listed(OffsetSpec.latest())

    def _listed(self, spec):
        futures = self.admin.list_offsets({TopicPartition(self.name, index): spec for index in self.indexes})
        return {partition.partition: future.result(_TIMEOUT_S).offset for partition, future in futures.items()}

    def offsets_at(self, meant, records):
        """Return each partition's offset at a position. "last" counts in `records`."""
        if meant.kind == "time":
            found = self._listed(OffsetSpec.for_timestamp(meant.value))
            return {index: offset if offset >= 0 else self.ends[index] for index, offset in found.items()}
        if meant.kind == "last":
            return {index: rows[-meant.value :][0].offset if rows else 0 for index, rows in records.items()}
        if meant.kind == "offset":
            return {index: self._within(index, meant.value) for index in self.indexes}
        return self.starts if meant.kind == "start" else self.ends

    def _within(self, index, offset):
        return min(max(offset, self.starts[index]), self.ends[index])

    def read_from(self, meant, records):
        offsets = self.offsets_at(meant, records)
        return [(index, each.offset) for index in records for each in records[index] if each.offset >= offsets[index]]

    def new_group(self, offsets):
        group = f"{self.name}-group-{next(self._group_numbers)}"
        rows = [TopicPartition(self.name, index, offset) for index, offset in offsets.items()]

        def commit():
            futures = self.admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, rows)])
            return not any(each.error for each in futures[group].result(_TIMEOUT_S).topic_partitions)

        wait_until(commit)  # Kafka's coordinator may still be loading
        return group

    def committed(self, group):
        listed = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group]
        return {each.partition: each.offset for each in listed.result(_TIMEOUT_S).topic_partitions}

    # -- generated inputs

    def positions(self):
        timestamps = [each.timestamp for rows in self.uncommitted.values() for each in rows]
        # Both times lie between the records of a slow clock and those of a right one.
        minutes = self.chance.randint(20, 100)
        between_ms = (_now_ms() // _MINUTE_MS - minutes) * _MINUTE_MS
        last_counts = [self.chance.randint(1, 4), self.chance.randint(5, 30)]
        offset = self.chance.randint(0, max(self.ends.values()))
        return [
            Meant("start", "start", "start"),
            Meant("end", "end", "end"),
            Meant("offset", str(offset), "offset", offset),
            Meant("age", f"{minutes}m", "time", between_ms),
            *(Meant("-N", f"-{number}", "last", number) for number in last_counts),
            *documented_times(self.chance, self.chance.choice(timestamps)),
            *near_misses(between_ms),
        ]

    def some_offsets(self):
        """Return offsets as a group may have them: missing, at the end, deleted, or anywhere in the log."""
        indexes = self.chance.sample(self.indexes, self.chance.randint(1, len(self.indexes)))
        is_at_end = self.chance.random() < 0.3
        return {index: self.ends[index] if is_at_end else self.chance.randint(0, self.ends[index]) for index in indexes}

    # -- verdicts

    def expect(self, kind, is_right, detail):
        self.verdict_count += 1
        if not is_right:
            self.faults.setdefault(kind, f"{self.topic}: {detail}")

    def _compare(self, route, meant, outcome, expected):
        is_excused = meant.is_near_miss and (outcome.result is None or outcome.has_warned)
        detail = f"{meant.text} gives {outcome.result}, not {expected}"
        self.expect(f"{route}: {meant.form}", is_excused or outcome.result == expected, detail)

    def command(self, *words):
        return klamm(*words, "--bootstrap-server", self.cluster.bootstrap_servers)

    def _console(self):
        return Console({"console": self.cluster.console_url})

    def _rest(self, path):
        return Console({"console": self.cluster.rest_url}).ask(path)

    # -- routes that read

    def judge_consume(self):
        for meant in self.positions():
            for isolation, records in (("read_committed", self.records), ("read_uncommitted", self.uncommitted)):
                options = f"--offset={meant.text}", "--isolation-level", isolation, "--format", "%p %o\\n"
                done = self.command("consume", self.name, "--exit", *options, "--allow", "incomplete")
                printed = sorted(tuple(map(int, line.split())) for line in done.out.splitlines())
                outcome = Outcome(None if done.status else printed, _warns_of_position(done.err))
                self._compare("consume", meant, outcome, self.read_from(meant, records))

    def judge_copy(self):
        total = sum(map(len, self.records.values()))
        self.cluster.create_topic(f"{self.name}-copy", self.topic.partition_count)
        for meant in self.positions():
            later = len(self.read_from(meant, self.records))
            for option, expected in (("--offset", later), ("--before", total - later)):
                options = f"{option}={meant.text}", "--partitioner", "same", "--dry-run", "--json"
                done = self.command("copy", self.name, f"{self.name}-copy", *options, "--allow", "incomplete,order")
                sent = None if done.status else json.loads(done.out)["records"]
                self._compare(f"copy {option}", meant, Outcome(sent, _warns_of_position(done.err)), expected)

    def judge_rest(self):
        for meant in self.positions():
            if meant.form not in ("age", "@ms"):  # REST does not have these forms
                text = {"start": "earliest", "end": "latest"}.get(meant.text, meant.text)
                response = self._rest(f"/topics/{self.name}/records?{urlencode({'from': text})}&allow=incomplete")
                rows = None
                if response.status == 200:
                    lines = map(json.loads, response.body.splitlines())
                    rows = sorted((line["partition"], line["offset"]) for line in lines)
                outcome = Outcome(rows, "Warning" in response.headers)
                self._compare("REST", meant, outcome, self.read_from(meant, self.records))

    def judge_console_records(self):
        for meant in self.positions():
            if meant.kind in ("offset", "time") and meant.form != "age" and not meant.is_near_miss:
                start = f"{meant.kind}:{meant.text.lstrip('@')}"
                body = {"topic": self.name, "to": self.name, "start": start, "partitioner": "same", "dry_run": True}
                sent = self._console().post("records/copy", **body, allow=["incomplete"])["records"]
                self._compare("console copy", meant, Outcome(sent, False), len(self.read_from(meant, self.records)))

    # -- routes that move a group

    def _seek_by_command(self, group, meant):
        done = self.command("groups", "seek", group, "--topic", self.name, f"--to={meant.text}", "--json")
        return Outcome(None if done.status else json.loads(done.out), bool(done.err))

    def _seek_by_console(self, group, meant):
        text = {"start": "earliest", "end": "latest"}.get(meant.kind)
        if text is None:
            prefix = "by" if meant.kind == "shift" else meant.kind
            text = f"{prefix}:{meant.text.lstrip('@+')}"
        body = json.dumps({"group": group, "topic": self.name, "to": text}).encode()
        response = self._console().ask("/api/group/offsets", body, Content_Type="application/json")
        return Outcome(response.json.get("offsets"), bool(response.json.get("warnings")))

    def judge_seek(self):
        shifts = [self.chance.randint(1, 5), -self.chance.randint(1, 5)]
        positions = [each for each in self.positions() if each.kind != "last"]
        positions += [Meant(f"{shift:+}"[0] + "N", f"{shift:+}", "shift", shift) for shift in shifts]
        for meant in positions:
            self._judge_one_seek("groups seek", self._seek_by_command, meant)
            if self.cluster.engine != "kafka" and meant.form != "age":
                self._judge_one_seek("console seek", self._seek_by_console, meant)

    def _judge_one_seek(self, route, seek, meant):
        before = self.some_offsets()
        group = self.new_group(before)
        reported, has_warned = seek(group, meant)
        after = self.committed(group)
        if meant.kind == "shift":
            expected = {index: self._within(index, offset + meant.value) for index, offset in before.items()}
        else:
            expected = self.offsets_at(meant, self.records)
        self._compare(route, meant, Outcome(None if reported is None else after, has_warned), expected)
        told = before | {row["partition"]: row["after"] for row in reported or ()}
        self.expect(f"{route}: report", told == after, f"{meant.text} reports {told}, but commits {after}")

    # -- routes that delete or change

    def judge_delete_records(self):
        """Delete more and more records. This must be the last route on the topic."""
        positions = self.positions()
        chosen = [each for each in positions if each.kind == "last"] + self.chance.sample(positions, 4)
        expectations = [(self.read_from(meant, self.records), meant) for meant in chosen]
        for _, meant in sorted(expectations, key=lambda each: (each[1].is_near_miss, -len(each[0]))):
            expected, starts = self.read_from(meant, self.records), self.starts
            done = self.command("topics", "delete-records", self.name, f"--before={meant.text}", "--json")
            self._read_again()
            if done.status:
                self.expect("delete-records: refusal", self.starts == starts, f"{meant.text} fails, but deletes")
                continue
            left = self.read_from(Meant("start", "start", "start"), self.records)
            self._compare("delete-records", meant, Outcome(left, bool(done.err)), expected)
            told = {row["partition"]: row["start_offset"] for row in json.loads(done.out)}
            self.expect("delete-records: report", told == self.starts, f"reports {told}, not {self.starts}")

    def judge_changes_of_nothing(self):
        """Ask for changes that are already made. No route may say that it has changed something."""
        self.command("topics", "alter-config", self.name, "--set", "retention.ms=-1")
        for options in (("--set", "retention.ms=-1"), ("--delete", "segment.ms"), ("--delete", "retention.sm")):
            done = self.command("topics", "alter-config", self.name, *options)
            self.expect("alter-config: report", "changed" not in done.out, f"{options}: {done.out}")
        group = self.new_group(self.some_offsets())
        self.cluster.create_topic(f"{self.name}-unread")
        done = self.command("groups", "delete-offsets", group, "--topic", f"{self.name}-unread")
        self.expect("delete-offsets: report", "deleted" not in done.out, done.out)
        done = self.command("groups", "seek", group, "--to", "end", "--dry-run")
        real = self.command("groups", "seek", group, "--to", "end")
        self.expect("groups seek: dry run", done != real, "it prints the same as a real seek")

    # -- counts and lag

    def judge_offsets(self):
        (described,) = json.loads(self.command("topics", "describe", self.name, "--json").out)
        told = {row["index"]: (row["start_offset"], row["end_offset"]) for row in described["partitions"]}
        expected = {index: (self.starts[index], self.ends[index]) for index in self.indexes}
        self.expect("topics describe", told == expected, f"{told}, not {expected}")
        for text, offsets in (("earliest", self.starts), ("latest", self.ends)):
            lines = self.command("kafka-get-offsets", "--topic", self.name, "--time", text).out.split()
            told = {int(line.split(":")[1]): int(line.split(":")[2]) for line in lines}
            self.expect("kafka-get-offsets", told == offsets, f"{text}: {told}, not {offsets}")
        if self.cluster.engine != "kafka":
            rows = self._console().get("topic", name=self.name)["rows"]
            told = {row["index"]: (row["start"], row["end"]) for row in rows}
            self.expect("console topic", told == expected, f"{told}, not {expected}")

    def judge_lag(self):
        beyond_the_end = {index: end + 5 for index, end in self.ends.items()}
        for offsets in [self.ends, beyond_the_end, *(self.some_offsets() for _ in range(6))]:
            self._judge_lag_of(self.new_group(offsets), offsets)
        group = f"{self.name}-member"
        config = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "log_level": 0}
        with closing(Consumer(self.cluster.client_config | config | {"fetch.wait.max.ms": 10})) as consumer:
            consumer.subscribe([self.name])
            assert consumer.poll(_TIMEOUT_S) is not None
            self._judge_lag_of(group, {})

    def _unread(self, index, offsets):
        """Return what a consumer of the group would read, if it resets to the earliest offset."""
        offset = offsets.get(index, 0)
        return [each for each in self.records[index] if each.offset >= offset or offset > self.ends[index]]

    def _judge_lag_of(self, group, offsets):
        lags = {index: self.ends[index] - offset for index, offset in offsets.items()}
        (described,) = json.loads(self.command("groups", "describe", group, "--json").out)
        told = {row["partition"]: row["lag"] for row in described["partitions"] if row["lag"] is not None}
        self.expect("groups describe: lag", told == lags, f"{told}, not {lags}")
        listed = self.command("groups", "list", "--lag", "--json")
        totals = {"groups describe": described["lag"]}
        totals["groups list"] = next(row["lag"] for row in json.loads(listed.out) if row["group"] == group)
        admits_unknown = {"groups describe": described.get("unknown_lags"), "groups list": f" {group}: " in listed.err}
        if self.cluster.engine != "kafka":
            page = self._console().get("group", id=group)
            totals["console group"] = page["lag"]
            admits_unknown["console group"] = page.get("unknown_lags")
            overview = self._console().get("groups", search=group)["groups"][0]
            totals["console groups"] = overview["lag"]
            admits_unknown["console groups"] = overview.get("unknown_lags")
            self._judge_ages(page["partitions"], offsets)
            cluster_id = self._rest("/v3/clusters").json["data"][0]["cluster_id"]
            path = f"/v3/clusters/{cluster_id}/consumer-groups/{group}/lags"
            told = {row["partition_id"]: row["lag"] for row in self._rest(path).json["data"]}
            self.expect("REST: lag", told == lags, f"{told}, not {lags}")
        unread_count = sum(len(self._unread(index, offsets)) for index in self.indexes)
        situation = "with offsets in the log" if offsets else "without offsets"
        if min(lags.values(), default=0) < 0:
            situation = "with offsets beyond the end"
        for route, total in totals.items():
            detail = f"{offsets} has lag {total}, with {unread_count} records unread"
            hides_records = total == 0 and unread_count > 0 and not admits_unknown[route]
            self.expect(f"{route}: lag 0 {situation}", not hides_records, detail)
            self.expect(f"{route}: lag at the end", total == 0 or offsets != self.ends, detail)

    def _judge_ages(self, rows, offsets):
        for row in rows:
            unread = self._unread(row["partition"], offsets)
            if unread and row["lag"] and row["lag_ms"] is not None:
                age_ms = _now_ms() - unread[0].timestamp
                detail = f"{row}: the next record's age is {age_ms} ms"
                self.expect("console group: behind by", abs(row["lag_ms"] - age_ms) < _MINUTE_MS, detail)


def _warns_of_position(text):
    """Return whether a command has warned, apart from open transactions and keys."""
    return any("transaction" not in line and "partitioner" not in line for line in text.splitlines())


@short_transaction_waits()
def judge_all(cluster, seed):
    """Try all routes that the cluster has, and return the faults."""
    judge = Judge(cluster, seed)
    judge.judge_offsets()
    judge.judge_lag()
    judge.judge_consume()
    judge.judge_copy()
    if cluster.engine != "kafka":
        judge.judge_rest()
        judge.judge_console_records()
    judge.judge_seek()
    judge.judge_changes_of_nothing()
    judge.judge_delete_records()
    assert judge.verdict_count > 100
    return judge.faults
