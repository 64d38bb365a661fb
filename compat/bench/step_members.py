"""The group members that `steps.py` measures. Each polls in the background and keeps the records that it receives."""

from __future__ import annotations

import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Protocol

from compat.clients.java.jvm import Jvm, JvmGone
from compat.clients.scenario import Client, free_name
from compat.harness.waiting import wait_until

_POLL_MS = 20


class Member(Protocol):
    values: list[str]

    def close(self) -> None: ...


Join = Callable[[str, str, str], Member]
"""Starts a member, with the address of the broker, the group and the topic."""


class _Polling(threading.Thread):
    """`poll` returns the values of the next records of a consumer."""

    def __init__(self, new: Callable[[], Any], topic: Any, poll: Callable[[Any], list[Any]]) -> None:
        super().__init__(daemon=True)
        self._new, self._topic, self._poll, self._is_open = new, topic, poll, True
        self.values: list[str] = []
        self.start()

    def run(self) -> None:
        consumer = self._new()
        consumer.subscribe(self._topic)
        while self._is_open:
            self.values += [value.decode() for value in self._poll(consumer) if value]
        consumer.close()

    def close(self) -> None:
        self._is_open = False
        self.join()


def consumers(client: Client, protocol: str, poll_ms: int = _POLL_MS) -> Join:
    return lambda bootstrap, group, topic: _Polling(
        lambda: client.consumer(bootstrap, group=group, protocol=protocol),
        topic,
        lambda consumer: [fetched.record.value for fetched in consumer.poll(poll_ms)],
    )


def librdkafka_share(bootstrap: str, group: str, topic: str) -> Member:
    from confluent_kafka import ShareConsumer

    return _Polling(
        lambda: ShareConsumer({"bootstrap.servers": bootstrap, "group.id": group, "log_level": 3}),
        [topic],
        lambda consumer: [message.value() for message in consumer.poll(_POLL_MS / 1000) if not message.error()],
    )


class _InJvm:
    def __init__(self, jvm: Jvm) -> None:
        self.name, self._jvm = free_name("member"), jvm
        self.values: list[str] = []

    def close(self) -> None:
        self._jvm.write(f"{self.name} close")
        wait_until(lambda: "closed" in self.values, "the member has closed", timeout_s=60, pause_s=0.002)


@contextmanager
def java_members(kind: str, jars: str) -> Iterator[Join]:
    """`kind`: share or streams."""
    members: dict[str, _InJvm] = {}

    def read() -> None:
        with suppress(JvmGone, ValueError):
            while True:
                name, _, value = jvm.read().strip().partition(" ")
                members[name].values.append(value)

    def join(bootstrap: str, group: str, topic: str) -> Member:
        member = _InJvm(jvm)
        members[member.name] = member
        jvm.write(" ".join((member.name, kind, bootstrap, group, topic, directory)))
        return member

    with tempfile.TemporaryDirectory(prefix="bench-steps-") as directory:
        jvm = Jvm("Members", jars, Path(directory), Path(__file__).parent)
        threading.Thread(target=read, daemon=True).start()
        try:
            yield join
        finally:
            jvm.kill()
            jvm.close()
