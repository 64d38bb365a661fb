"""Randomized streams group scenarios: no task ever has two owners, and each ends up with one."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from klamm.kproto import errors
from tests.coordinators.streams.streams_harness import StreamsHarness, StreamThread, changelog, part, topology

FENCED = (errors.FENCED_MEMBER_EPOCH, errors.UNKNOWN_MEMBER_ID, errors.GROUP_ID_NOT_FOUND)
APPLICATION = topology(part("0", "t", state_changelog_topics=[changelog("store")]), part("1", "u"))
THREADS = 6

steps = st.lists(
    st.one_of(
        st.tuples(
            st.sampled_from(("join", "join", "beat", "beat", "beat", "lose", "lose", "crash", "leave")),
            st.integers(0, THREADS - 1),
        ),
        st.tuples(st.sampled_from(("wait", "restart", "refuse")), st.just(0)),
        st.tuples(st.just("standbys"), st.integers(0, 2)),
    ),
    min_size=10,
    max_size=40,
)


class Processes:
    """Three processes with two threads each. A thread runs its tasks until it learns that it may not."""

    def __init__(self, harness: StreamsHarness) -> None:
        self.harness = harness
        self.threads: dict[int, StreamThread] = {}
        self.lives = 0

    def step(self, name: str, number: int) -> None:
        """All but `join` are for one of the threads that run."""
        if name not in ("join", "standbys") and self.threads:
            number = sorted(self.threads)[number % len(self.threads)]
        getattr(self, name)(number)

    def join(self, number: int) -> None:
        if number not in self.threads:
            self.lives += 1
            thread = self.harness.thread(f"m{self.lives}", APPLICATION, process_id=f"p{number // 2}")
            self.threads[number] = thread
            thread.ask_join()

    def beat(self, number: int) -> None:
        if (thread := self.threads.get(number)) is not None and thread.beat() in FENCED:
            thread.ask_join()

    def lose(self, number: int) -> None:
        """The response to a heartbeat does not arrive."""
        if (thread := self.threads.get(number)) is not None:
            before = thread.epoch, thread.tasks
            thread.beat()
            thread.epoch, thread.tasks = before

    def crash(self, number: int) -> None:
        self.threads.pop(number, None)

    def leave(self, number: int) -> None:
        if (thread := self.threads.pop(number, None)) is not None:
            thread.leave()

    def wait(self, _: int) -> None:
        """Half a session."""
        self.harness.advance(22000)
        for number in list(self.threads):
            self.beat(number)

    def restart(self, _: int) -> None:
        self.harness.restart()

    def refuse(self, _: int) -> None:
        """The log refuses the records of one round of heartbeats."""
        self.harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
        for number in self.threads:
            self.lose(number)
        self.harness.partition.refuse = 0

    def standbys(self, count: int) -> None:
        self.harness.values["streams.num.standby.replicas"] = count

    def active(self) -> list[tuple[str, int]]:
        """The tasks that are processed, each as often as there are owners."""
        rows = (row for thread in self.threads.values() for row in thread.active.items())
        return sorted((name, partition) for name, partitions in rows for partition in partitions)

    def check_processes(self) -> None:
        """The threads of a process share its state: they must not run a task twice, in whatever roles."""
        for process in range(THREADS // 2):
            threads = [thread for number, thread in self.threads.items() if number // 2 == process]
            rows = (row for thread in threads for role in thread.tasks.values() for row in role.items())
            held = [(name, partition) for name, partitions in rows for partition in partitions]
            assert len(held) == len(set(held)), f"process {process} runs a task twice"


@given(steps=steps)
async def test_one_owner(steps: list[tuple[str, int]]) -> None:
    harness = StreamsHarness(t=5, u=3, store=5)
    processes = Processes(harness)
    for name, number in steps:
        processes.step(name, number)
        active = processes.active()
        assert len(active) == len(set(active)), f"after {name} {number}"
        processes.check_processes()
    # Crashed members lose their tasks with their sessions.
    for _ in range(4):
        processes.wait(0)
    for _ in range(8):
        for number in list(processes.threads):
            processes.beat(number)
    every = [("0", index) for index in range(5)] + [("1", index) for index in range(3)]
    assert processes.active() == (every if processes.threads else [])
    assert harness.group().group_state in ("Stable", "Empty", "")
