"""Counts the operations, and the faults that were active while each ran."""

from collections import Counter
from contextlib import contextmanager

from klamm.control.declarations import CONTROLS
from klamm.kproto.apis import APIS
from klamm.server.network.api_table import ROWS
from klamm.server.quotas.throttle import Quota

_NAMES_MAX = 15
NOT_SENT = {
    "StreamsGroupTopologyDescriptionUpdate": "the broker always refuses it, as Kafka does without a plugin",
    "SaslHandshake": "it is part of connecting, for the operations on delegation tokens",
    "SaslAuthenticate": "it is part of connecting, for the operations on delegation tokens",
}
NOT_CALLED = {"rotate_certificates": "the simulation has no TLS", "expect": "other workers write to every topic"}


def required_names():
    """Return the APIs and controls that need an operation. The APIs without a quota are sent by the nodes."""
    apis = {APIS[key].name for key, row in ROWS.items() if row.quota is not Quota.EXEMPT}
    return (apis - NOT_SENT.keys()) | (CONTROLS.keys() - NOT_CALLED.keys())


class Coverage:
    def __init__(self):
        self.attempts = Counter()
        self.successes = Counter()
        self.pairs = Counter()
        self._operations = []
        self._faults = []

    @contextmanager
    def operation(self, name):
        self.attempts[name] += 1
        self.pairs.update((name, kind) for kind in self._faults)
        self._operations.append(name)
        try:
            yield
        finally:
            self._operations.remove(name)
        self.successes[name] += 1

    @contextmanager
    def fault(self, kind):
        self.pairs.update((name, kind) for name in self._operations)
        self._faults.append(kind)
        try:
            yield
        finally:
            self._faults.remove(kind)

    def add(self, other):
        self.attempts += other.attempts
        self.successes += other.successes
        self.pairs += other.pairs

    @property
    def never_succeeded(self):
        return sorted(required_names() - self.successes.keys())

    def report(self, fault_kinds):
        """Return the lines that say what has been tested, and what has not."""
        names = sorted(required_names())
        lines = [f"{self.attempts.total()} requests and controls, of which {self.successes.total()} succeeded"]
        if failed := self.never_succeeded:
            lines.append(f"never succeeded: {_listed(failed)}")
        for kind in fault_kinds:
            missed = [name for name in names if not self.pairs[name, kind]]
            if missed:
                lines.append(f"never met the fault '{kind}': {_listed(missed)}")
        return lines


def _listed(names):
    if len(names) > _NAMES_MAX:
        return f"{len(names)} APIs and controls; run more seeds"
    return ", ".join(names)
