"""Lists the client libraries that run the shared test steps in `scenario.py`.

`test_clients.py` and the compatibility report's table of clients both use this list. Each library has a folder with a
module `client`, whose context manager `opened(**options)` yields a `scenario.Client`. If the library is not written in
Python, that module also has `is_built(**options)`.
"""

from __future__ import annotations

import importlib
import re
import shutil
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace

from compat.clients.scenario import Client
from compat.clients.suites import version_of

_EAGER = ("eager",)
_BOTH = ("eager", "cooperative")
_ALL = (*_BOTH, "consumer")
_JAVA = ("java", "javac", "mvn")


@dataclass(frozen=True)
class Library:
    """A client library, or one of several tested versions of it."""

    folder: str
    protocols: tuple[str, ...]
    """The rebalance protocols that it supports; "consumer" means KIP-848."""
    needs: tuple[str, ...] = ()
    """Programs that must be on the path."""
    options: Mapping[str, str] = field(default_factory=dict)
    package: str = ""
    """The name on PyPI, if it is a Python library."""
    oldest: tuple[int, ...] = ()
    """The oldest release of `package` with all features that the tests use. An older one counts as not installed."""

    @property
    def name(self) -> str:
        return "-".join((self.folder, *self.options.values()))

    def opened(self) -> AbstractContextManager[Client]:
        """Open the client. For a library in another language, this also starts its program."""
        module = importlib.import_module(f"compat.clients.{self.folder}.client")
        client: AbstractContextManager[Client] = module.opened(**self.options)
        return client

    def installed_version(self) -> str:
        """Return the version of the installed Python package, or ""."""
        return version_of(self.package) if self.package else ""

    def why_unavailable(self) -> str:
        """Return the reason if the library cannot run without a download or a build, or else ""."""
        if self.package:
            wanted = f"{self.package}>={'.'.join(map(str, self.oldest))}"
            installed = tuple(map(int, re.findall("[0-9]+", self.installed_version())))
            return "" if installed >= self.oldest else f"not installed: {wanted} (add it to klamm's Python environment)"
        if missing := [program for program in self.needs if shutil.which(program) is None]:
            return f"not installed: {', '.join(missing)}"
        is_built = importlib.import_module(f"compat.clients.{self.folder}.client").is_built(**self.options)
        return "" if is_built else f"not built yet; run its suite once with --only {self.folder}"


LIBRARIES = (
    Library("aiokafka", _EAGER, package="aiokafka", oldest=(0, 12)),
    Library("confluent_kafka", _ALL, package="confluent-kafka", oldest=(2, 12)),
    Library("franz_go", _ALL, ("go",)),
    Library("java", _BOTH, _JAVA, {"version": "newest"}),
    Library("java", _BOTH, _JAVA, {"version": "2.8.2"}),
    Library("kafka_python", _BOTH, package="kafka-python", oldest=(3, 0)),
    Library("kafkajs", _EAGER, ("node", "npm")),
    Library("sarama", _BOTH, ("go",)),
)

_BY_NAME = {library.name: library for library in LIBRARIES}
IN_CLIENT_TABLE = {
    "java": _BY_NAME["java-newest"],
    "librdkafka": _BY_NAME["confluent_kafka"],
    "kafka-python": _BY_NAME["kafka_python"],
    "aiokafka": _BY_NAME["aiokafka"],
    "kafkajs": _BY_NAME["kafkajs"],
    "franz-go": _BY_NAME["franz_go"],
    "sarama": replace(_BY_NAME["sarama"], options={"release": "2.8.0"}),  # the default of sarama's `Config.Version`
}
"""Maps each client name in `compat/kit/clients.toml` to its library."""
