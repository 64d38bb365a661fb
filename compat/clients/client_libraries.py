"""The client libraries that run the shared steps of `scenario.py`, for `test_clients.py`.

The folder of each library has a module `client` with `opened(**options)`, a context manager that returns the `Client`.
"""

from __future__ import annotations

import importlib
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field

from compat.clients.scenario import Client

_EAGER = ("eager",)
_BOTH = ("eager", "cooperative")
_ALL = (*_BOTH, "consumer")
_JAVA = ("java", "javac", "mvn")


@dataclass(frozen=True)
class Library:
    """A client library, or one of several tested versions of it."""

    folder: str
    protocols: tuple[str, ...]
    """The rebalance protocols that it supports; "consumer" is that of KIP-848."""
    needs: tuple[str, ...] = ()
    """Programs that must be on the path."""
    options: Mapping[str, str] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return "-".join((self.folder, *self.options.values()))

    def opened(self) -> AbstractContextManager[Client]:
        """The client, with the program that runs it if it is not written in Python."""
        module = importlib.import_module(f"compat.clients.{self.folder}.client")
        client: AbstractContextManager[Client] = module.opened(**self.options)
        return client


LIBRARIES = (
    Library("aiokafka", _EAGER),
    Library("confluent_kafka", _ALL),
    Library("franz_go", _ALL, ("go",)),
    Library("java", _BOTH, _JAVA, {"version": "newest"}),
    Library("java", _BOTH, _JAVA, {"version": "2.8.2"}),
    Library("kafka_python", _BOTH),
    Library("kafkajs", _EAGER, ("node", "npm")),
    Library("sarama", _BOTH, ("go",)),
)
