"""Interrupts `copy` and `produce` at many points, and follows their advice as it is printed.

Every record must then have arrived once and in its key's order, apart from those that klamm has named as in doubt.
"""

import json
import random
import re
import shlex
import signal
from collections import Counter
from contextlib import contextmanager
from functools import partial
from itertools import count
from unittest.mock import patch

from klamm.client.wire_client import WireClient
from klamm.record_tools import copying
from tests.cli.route_judge import Judge, run_command
from tests.untidy_topics import read_topic


@contextmanager
def signals(signal_count, _cluster, _target, point):
    """Press Ctrl-C while the command waits for the response to its nth Produce request."""
    receive, numbers = WireClient.receive, count(1)

    def interrupted(connection, response_class, *arguments):
        if response_class.__name__ == "ProduceResponse" and next(numbers) == point:
            response = receive(connection, response_class, *arguments)  # the broker must not store it later
            for _ in range(signal_count):
                signal.raise_signal(signal.SIGINT)
            return response
        return receive(connection, response_class, *arguments)

    with patch.object(WireClient, "receive", interrupted):
        yield ()


@contextmanager
def refusal(cluster, target, point):
    """Refuse one partition's batch, while the other partitions accept theirs."""
    rule = {"partition": point % 3, "nth": (point + 1) // 2, "optional": True}
    cluster.fault("error", api="Produce", topic=target, **rule, error="INVALID_RECORD")
    yield ()
    cluster.clear()


@contextmanager
def lost_connection(action, cluster, target, point):
    cluster.fault(action, api="Produce", topic=target, nth=f"{point}+", optional=True)
    yield "--timeout", "0.3"
    cluster.clear()


@contextmanager
def small_limit(cluster, target, point):
    """Make the broker refuse the larger records."""
    words = ["topics", "alter-config", target, "-b", cluster.bootstrap_servers, "--set"]
    assert run_command([*words, f"max.message.bytes={95 + 5 * point}"]).status == 0
    yield ()
    assert run_command([*words, "max.message.bytes=100000"]).status == 0


INTERRUPTIONS = {
    "Ctrl-C": partial(signals, 1),
    "Ctrl-C twice": partial(signals, 2),
    "a refused batch": refusal,
    "a large record": small_limit,
    "a lost request": partial(lost_connection, "lose_request"),
    "a lost response": partial(lost_connection, "lose_response"),
}


def _numbers(text):
    """Return the numbers of a list such as 2,5-9."""
    bounds = [part.split("-") for part in text.split(",")]
    return [number for each in bounds for number in range(int(each[0]), int(each[-1]) + 1)]


class InterruptionJudge(Judge):
    def __init__(self, cluster, seed):
        super().__init__(cluster, seed, folder=None)
        self.chance = random.Random(seed)
        self.lines = self.command("consume", self.name, "--exit", "--json").out
        self.at = {(index, each.offset): each for index, rows in self.topic.records.items() for each in rows}
        self.stop_count = 0

    def routes(self):
        """Return the name of each route, with its command's words for a target."""
        indexes = ",".join(map(str, self.topic.records))
        return {
            "produce": lambda target: ["produce", target, "--json", "--partitioner", "java"],
            "copy": lambda target: ["copy", self.name, target, "--partition", indexes, "--offset=-1000"],
            "copy -n": lambda target: ["copy", self.name, target, "--max-messages", str(len(self.at) - 3)],
        }

    def _run(self, words):
        with patch.object(copying, "_CHUNK_RECORDS", 12):
            return self.command(*words, data=self.lines, piece_bytes=1500)

    def _in_doubt(self, said):
        named = re.search(r"without a confirmation: (lines?|source offsets) (\S+)", said)
        if named is None:
            return []
        if named[1].startswith("line"):
            rows = [json.loads(self.lines.split(b"\n")[number - 1]) for number in _numbers(named[2])]
            places = [(row["partition"], row["offset"]) for row in rows]
        else:
            lists = [each.split(":") for each in named[2].split("/")]
            places = [(int(index), offset) for index, text in lists for offset in _numbers(text)]
        return [self.at[place].content for place in places if place in self.at]

    def judge(self, route, words_for, cause, point):
        target = self.new_topic(3)
        words = words_for(target)
        with INTERRUPTIONS[cause](self.cluster, target, point) as options:
            done = self._run([*words, *options])
        said, kind = done.out.decode() + done.err, f"{route}, after {cause}"
        in_doubt = Counter(self._in_doubt(said))
        if done.status:
            self.stop_count += 1
            stored_count = sum(map(len, self._read(target).values()))
            told = re.search(r"(\d+) records? (sent|produced)", said)
            is_right = 0 <= stored_count - int(told[1]) <= in_doubt.total() if told else not stored_count
            self.expect(f"{kind}: count", is_right, f"{stored_count} are stored, but it says {said!r}")
            # Without advice, a user can only repeat the command.
            for options in re.findall(r"repeat the command with (--[^(\n]*)", said) or [""]:
                self._run([*words, *shlex.split(options)])
        self._compare_with_source(kind, target, in_doubt, said, is_limited="--max-messages" in words)

    def _compare_with_source(self, kind, target, in_doubt, said, *, is_limited):
        placed = read_topic(self.cluster.client_config, target)
        arrived = [each.content for rows in placed.values() for each in rows]
        source = [each.content for each in self.at.values()]
        missing, repeated = Counter(source) - Counter(arrived), Counter(arrived) - Counter(source)
        self.expect(f"{kind}: repeats", repeated <= in_doubt, said)
        left_out_count = 3 if is_limited else 0
        self.expect(f"{kind}: losses", left_out_count - in_doubt.total() <= missing.total() <= left_out_count, said)
        places = {(each.key, index) for index, rows in placed.items() for each in rows}
        self.expect(f"{kind}: keys in two partitions", len(places) == len(dict(places)), said)
        if not repeated and not missing:
            is_in_order = sorted(arrived, key=lambda each: each[0]) == sorted(source, key=lambda each: each[0])
            self.expect(f"{kind}: order", is_in_order, said)


def judge_interruptions(cluster, seed, point_count, causes=INTERRUPTIONS):
    """Interrupt each route for each cause at `point_count` of its first six requests, and return the faults."""
    judge = InterruptionJudge(cluster, seed)
    for route, words_for in judge.routes().items():
        for cause in causes:
            for point in judge.chance.sample(range(1, 7), point_count):
                judge.judge(route, words_for, cause, point)
    assert judge.stop_count >= len(causes)
    return judge.faults
