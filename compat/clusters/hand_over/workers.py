"""The hand-over's clients that run on threads: librdkafka clients, an admin client and Schema Registry clients."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from compat.chaos.workers import LibrdkafkaGroup, Worker
from compat.clusters.hand_over.client_impact import ClientImpact
from compat.clusters.hand_over.existing_data import CLOSED, COMPACTED
from compat.clusters.hand_over.reading import read_all, read_texts
from compat.harness.connection import run_operation
from compat.history.ledger import Ledger
from klamm.client import producing, topics
from klamm.kproto import errors

PRODUCER, GROUP, REGISTRY = "librdkafka producer", "librdkafka group", "registry"
_LATE_PARTITIONS = 3
_KEYS = 20


class TimedLedger(Ledger):
    """Also measures the pauses of its producer and its group."""

    def __init__(self, partitions: int, experience: ClientImpact) -> None:
        super().__init__(partitions)
        self.experience = experience

    def acknowledge(self, producer: str, number: int, partition: int, offset: int | None) -> None:
        super().acknowledge(producer, number, partition, offset)
        self.experience.succeeded(PRODUCER, partition)


class Group(LibrdkafkaGroup):
    ledger: TimedLedger

    def commit(self, offsets: dict[int, int]) -> bool:
        is_committed = super().commit(offsets)
        for partition in offsets if is_committed else ():
            self.ledger.experience.succeeded(GROUP, partition)
        return is_committed

    def on_error(self, error: object) -> None:
        cause = error.args[0] if isinstance(error, KafkaException) else error
        self.ledger.experience.failed(GROUP, cause.name() if isinstance(cause, KafkaError) else repr(cause))


class Changes(Worker):
    """Changes the compacted topic, tries a denied write, and creates topics while `topics_left` is above 0."""

    def __init__(self, ledger: TimedLedger, bootstrap: str) -> None:
        super().__init__("changes", ledger)
        self._servers, self._experience = bootstrap, ledger.experience
        self._producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, "enable.idempotence": True})
        self._count = 0
        self._values: dict[str, str | None] = {}
        self._acknowledged: Counter[tuple[str | None, int | None]] = Counter()
        self.created: list[str] = []
        self.topics_left = self.denied = 0

    def step(self) -> None:
        self._count += 1
        key, value = f"key-{self._count % _KEYS}", None if self._count % 7 == 0 else str(self._count)
        self._values[key] = value
        self._producer.produce(COMPACTED, value, key, on_delivery=self._delivered)
        if self._count % 2:
            self._try_denied_write()
        if self.topics_left > 0 and self._count % 4 == 0:
            self._create(f"late-{len(self.created)}")
        self._producer.poll(0)
        self._stopping.wait(0.25)

    def _create(self, name: str) -> None:
        try:
            run_operation(self._servers, topics.create_topic(name, partitions=_LATE_PARTITIONS))
        except errors.KafkaError as error:
            if error.code != errors.TOPIC_ALREADY_EXISTS:
                self._experience.failed("topic creation", errors.name_of(error.code))
                return
        self.created.append(name)
        self.topics_left -= 1
        for index in range(_LATE_PARTITIONS):
            try:
                self._producer.produce(name, name, partition=index, on_delivery=self._delivered_late)
            except KafkaException as error:
                self._experience.failed("new topic", error.args[0].name())

    def _delivered_late(self, error: KafkaError | None, message: Message) -> None:
        """librdkafka can give a record up while brokers disagree about its new topic."""
        if error is None:
            self._acknowledged[message.topic(), message.partition()] += 1
        else:
            self._experience.failed("new topic", error.name())

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error is not None:
            self.ledger.violate(f"a record for {message.topic()} was given up: {error}")

    def _try_denied_write(self) -> None:
        """Not with librdkafka, which remembers a denial and asks the broker no more."""
        writing = producing.Producer(CLOSED, 0).produce([producing.NewRecord(0, None, b"denied")], 0)
        with suppress(errors.KafkaError):
            (result,) = run_operation(self._servers, writing)
            if not isinstance(result, errors.KafkaError):
                self.ledger.violate(f"a denied write has the offset {result.offset}")
            elif result.code == errors.TOPIC_AUTHORIZATION_FAILED:
                self.denied += 1

    def finish(self) -> None:
        if left := self._producer.flush(50):
            self.ledger.violate(f"{self.name}: {left} records were never acknowledged")

    def check(self) -> None:
        """After the end of the thread."""
        stored = dict(read_texts(self._servers, COMPACTED, 2))
        if wrong := sorted(key for key, value in self._values.items() if stored.get(key) != value):
            self.ledger.violate(f"{COMPACTED} has other last values for {wrong}")
        late = read_all(self._servers, dict.fromkeys(self.created, _LATE_PARTITIONS))
        places = Counter((message.topic(), message.partition()) for message in late)
        if wrong_places := [*(self._acknowledged - places), *(place for place in places if places[place] > 1)]:
            self.ledger.violate(f"new topics have lost or doubled the records of {wrong_places}")


class Schemas(Worker):
    """Registers a schema at one registry and reads it from the next. `urls` are those that must serve now."""

    def __init__(self, ledger: TimedLedger) -> None:
        super().__init__(REGISTRY, ledger)
        self._experience = ledger.experience
        self.urls: Sequence[str] = ()
        self.ids: dict[str, int] = {}
        self._turn = 0

    def step(self) -> None:
        self._stopping.wait(0.2)
        if not (urls := self.urls):
            self._experience.rest(REGISTRY)
            return
        name, self._turn = f"S{len(self.ids)}", self._turn + 1
        schema = json.dumps({"type": "fixed", "name": name, "size": 1})
        try:
            schema_id = _call(f"{urls[self._turn % len(urls)]}/subjects/{name}/versions", {"schema": schema})["id"]
            if schema_id in self.ids.values():
                self.ledger.violate(f"the id {schema_id} was given twice")
            self.ids[name] = schema_id
            if f'"{name}"' not in _call(f"{urls[(self._turn + 1) % len(urls)]}/schemas/ids/{schema_id}")["schema"]:
                self.ledger.violate(f"the id {schema_id} has another schema than {name}")
            self._experience.succeeded(REGISTRY)
        except urllib.error.HTTPError as error:
            with error:
                text = error.read().decode()
            if error.code < 500:
                self.ledger.violate(f"{error.url}: {text}")
            elif self.urls is urls:
                self._experience.failed(REGISTRY, text)
        except OSError:
            if self.urls is urls:
                self._experience.failed(REGISTRY, "no connection")

    def finish(self) -> None:
        """Nothing is under way."""

    def check(self) -> None:
        for url in self.urls:
            stored = {row["subject"]: row["id"] for row in _call(f"{url}/schemas")}
            if lost := sorted(self.ids.items() - stored.items()):
                self.ledger.violate(f"{url} lacks {len(lost)} schemas, such as {lost[0]}")
            if len(set(stored.values())) != len(stored):
                self.ledger.violate(f"{url} has an id twice")


def _call(url: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=50) as response:
        return json.load(response)
