"""The base class of random request sequences, which send the same requests to two servers and compare the responses."""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections import defaultdict, deque
from collections.abc import Callable, Generator, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NamedTuple, TypeVar

from compat.kit.differential.sequences.sides import LONG_MS, Side
from klamm.proxy.comparison import short, walk
from klamm.proxy.normalize import Json

T = TypeVar("T")
Move = Callable[[], object]
Then = Callable[[Json], object]

MOVES: Final = 40
_WAITING_APIS: Final = ("JoinGroup", "SyncGroup")


class Restart(NamedTuple):
    """A restart of both servers, before the move with the number `before_move`."""

    before_move: int
    is_kill: bool


RESTARTS: Final = (Restart(14, is_kill=True), Restart(24, is_kill=False), Restart(33, is_kill=True))
"""The same for every seed, so that many sequences can share each restart. The last one recovers from a clean stop's
snapshots and the records that follow them.
"""


class Difference(Exception):
    """The two servers responded differently."""


class Undecided(Exception):
    """Ends a sequence without a verdict, because Kafka's responses depend on a random member id or a known bug."""


class _Sent(NamedTuple):
    api: str
    receive: list[Callable[[], Json]]
    then: Then | None


class Sequence(ABC):
    """A series of random requests, determined by `seed`, that is sent to both klamm and Kafka.

    `steps` is a text log of what was sent, and `compared` counts the responses that were compared.
    """

    def __init__(self, sides: tuple[Side, Side], name: str, seed: int) -> None:
        self.sides, self.name, self.random = sides, name, random.Random(seed)
        self.steps: list[str] = []
        self.compared = 0
        self.topics: dict[str, int] = {}
        """The topics of this sequence, with their number of partitions."""
        self.sent: defaultdict[str, deque[_Sent]] = defaultdict(deque)
        """The requests of each client that have no response yet."""
        self.has_restarted = False
        self._has_changed = False
        self._thread = ThreadPoolExecutor(1)

    @abstractmethod
    def begin(self) -> None:
        """Set up the topics and the simulated clients, before the first random request."""

    @abstractmethod
    def move(self) -> None:
        """Take one random action in the test, such as sending a few requests from one group member."""

    def inspect(self) -> None:  # noqa: B027
        """Compare the two servers' state. This is called after each `move`."""

    def end(self) -> None:  # noqa: B027
        """Make any final requests and comparisons, after the last random action."""

    def before_restart(self, restart: Restart) -> None:  # noqa: B027
        """Finish any work whose outcome would depend on the moment at which a server stops."""

    def after_restart(self) -> None:  # noqa: B027
        """Make the simulated clients forget what has ended with their connections."""

    def play(self, restarts: tuple[Restart, ...]) -> Generator[Restart, None, None]:
        """Send all of the random requests to both servers, and then clean up.

        Yields each of `restarts` when it is due. The caller carries it out before it resumes the sequence. Raises
        Difference if the responses differ, and Undecided if they cannot be compared any further.
        """
        restart_before = {restart.before_move: restart for restart in restarts}
        try:
            self.begin()
            for number in range(MOVES):
                if number in restart_before:
                    yield from self._restart(restart_before[number])
                self.move()
                self.settle()
                self.inspect()
            self.end()
        finally:
            self.on_both(self._clean)
            self._thread.shutdown()

    def _restart(self, restart: Restart) -> Iterator[Restart]:
        self._await_metadata()
        self.before_restart(restart)
        yield restart
        self.steps.append(f"both servers restart after {'SIGKILL' if restart.is_kill else 'SIGTERM'}")
        self.has_restarted = True
        self.sent.clear()
        self.after_restart()
        self.inspect()

    def _clean(self, side: Side) -> None:
        side.reset()
        for topic in self.topics:
            side.delete_topic(topic)
            del side.topic_ids[topic]

    # Random choices

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, weights: Mapping[T, float]) -> T:
        return self.random.choices(list(weights), list(weights.values()))[0]

    def mostly(self, usual: T, *others: T) -> T:
        """Return `usual` nine times out of ten, and otherwise one of `others`."""
        return self.random.choice(others) if self.chance(0.1) else usual

    def instances(self, *choices: str) -> list[tuple[str, str | None]]:
        """Pick one of `choices`, and return its members as (name, instance id).

        A choice has one character per member. For example, "-ii" is one dynamic member, and two static members that
        share the instance id "i".
        """
        ids = self.random.choice(choices)
        return [(name, None if one == "-" else one) for name, one in zip("abcd", ids, strict=False)]

    def burst(self) -> range:
        """Pick how many requests a client pipelines (usually one, at most three), and return a range of that length."""
        return range(self.pick({1: 8, 2: 1, 3: 1}))

    # Steps

    def send(self, client: str, api: str, version: int, then: Then | None = None, **values: Any) -> None:
        """Send a request to both servers without waiting.

        `settle` later compares the responses, and passes the result to the callback `then`.
        """
        self._await_metadata()
        self.steps.append(f"{client}: {api} v{version} {shown(values)}")
        self.sent[client].append(_Sent(api, [side[client].begin(api, version, **values) for side in self.sides], then))

    def settle(self) -> None:
        """Receive and compare the responses to all pending requests.

        A request stays pending if both servers hold it back until other members act, as with JoinGroup.
        """
        while client := self._next_client():
            api, receive, then = self.sent[client].popleft()
            response = self.compare(f"{client}: {api}", *(self.normal(api, _received(one)) for one in receive))
            if then is not None:
                then(response)

    def _next_client(self) -> str | None:
        clients = sorted(client for client, sent in self.sent.items() if sent)
        for client in clients:
            if self.sent[client][0].api not in _WAITING_APIS:
                return client
        if clients:
            self.await_groups()
        return next((client for client in clients if any(side[client].has_response for side in self.sides)), None)

    def await_groups(self) -> None:
        """Wait until both group coordinators have processed the requests already sent on other connections.

        This sends a few dummy heartbeats, which queue behind those requests.
        """
        self.on_both(
            lambda side: [side.call("Heartbeat", 0, group_id="none", generation_id=0, member_id="") for _ in range(3)]
        )

    def ask(self, api: str, version: int, **values: Any) -> Json:
        """Send an admin request to both servers, compare the responses, and return Kafka's."""
        self._await_metadata()
        responses = [side["admin"].begin(api, version, **values) for side in self.sides]
        return self.compare(f"{api} v{version} {shown(values)}", *(self.normal(api, one()) for one in responses))

    def both(self, step: str, do: Callable[[Side], Json]) -> Json:
        """Call `do` for each server, and compare the results. The two calls may send different numbers of requests."""
        self._await_metadata()
        return self.compare(step, *self.on_both(do))

    def on_both(self, do: Callable[[Side], T]) -> list[T]:
        """Run `do` on both servers in parallel, and return both results."""
        left, right = self.sides
        other = self._thread.submit(do, right)
        try:
            own = do(left)
        finally:
            other.exception()
        return [own, other.result()]

    def normal(self, api: str, response: Json) -> Json:
        """Normalize a response before it is compared."""
        return response

    def compare(self, step: str, left: Json, right: Json) -> Json:
        self.compared += 1
        self.steps.append(f"{step} -> {shown(right)}")
        names = " | ".join(side.name for side in self.sides)
        found = [f"{path}: {short(a, 300)} | {short(b, 300)}" for path, a, b in walk("", left, right)]
        if found:
            raise Difference(f"{step.split(' {')[0]} ({names})\n  " + "\n  ".join(found[:8]))
        return right

    # Topics

    def change(self, step: str, do: Callable[[Side], object]) -> None:
        """Call `do` for each server to change its metadata, for example to create a topic. `step` is the text to log.

        The next request waits until both brokers have applied the change.
        """
        self.steps.append(step)
        self.on_both(do)
        self._has_changed = True

    def _await_metadata(self) -> None:
        if self._has_changed:
            self._has_changed = False
            self.on_both(Side.await_metadata)

    def create_topic(self, name: str, partitions: int, settings: dict[str, Any] | None = None) -> None:
        self.topics[name] = partitions
        self.change(
            f"create {name}, {partitions} partitions", lambda side: side.create_topic(name, partitions, settings or {})
        )

    def add_partitions(self, topic: str) -> None:
        self.topics[topic] += self.pick({1: 2, 2: 1})
        rows = [{"name": topic, "count": self.topics[topic], "assignments": None}]
        self.change(
            f"{topic} gets {self.topics[topic]} partitions",
            lambda side: side.call("CreatePartitions", 3, topics=rows, timeout_ms=LONG_MS, validate_only=False),
        )

    def configure_group(self, settings: dict[str, Any]) -> None:
        self.change(f"configure the group: {settings}", lambda side: side.configure(32, self.name, settings))


def _received(receive: Callable[[], Json]) -> Json:
    try:
        return receive()
    except OSError as error:
        return str(error)


def shown(value: Json) -> str:
    """Format a value briefly, without the fields that are empty or 0."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name}: {shown(inner)}" for name, inner in value.items() if inner or inner == []) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(shown, value)) + "]"
    return "..." if callable(value) else short(value, 100)
