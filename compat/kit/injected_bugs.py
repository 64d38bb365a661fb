"""Runs klamm with an injected bug that the kit must detect: `python -m compat.kit.injected_bugs FAULT start ...`.
...`.

Each bug replaces one handler with a function that corrupts its response. klamm itself has no code for this.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Generator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from compat.harness.providers import PlainKlamm
from klamm.cli.main import main as klamm_main
from klamm.kproto import errors
from klamm.runtime.steps import Work


class Fault(NamedTuple):
    """The handler that is spoilt, how, and the cases that ask it."""

    handler: str
    spoil: Callable[[Any], None]
    case: str


def _wrong_error_code(answer: Any) -> None:
    for topic in answer.topics:
        for partition in topic.partitions:
            if partition.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION:
                partition.error_code = errors.LEADER_NOT_AVAILABLE


def _missing_field(answer: Any) -> None:
    answer.supported_features = []  # a tagged field: it is not on the wire then


def _wrong_order(answer: Any) -> None:
    answer.topics.reverse()


def _counts_topics(answer: Any) -> None:
    """Only an answer of several topics is wrong: what shows it cannot be made smaller than two."""
    if len(answer.topics) > 1:
        answer.topics[-1].error_code = errors.TOPIC_AUTHORIZATION_FAILED


FAULTS: Final[Mapping[str, Fault]] = {
    "wrong-error-code": Fault("describe_producers", _wrong_error_code, "metadata.describe_producers"),
    "missing-field": Fault("api_versions", _missing_field, "api_versions.advertised"),
    "wrong-order": Fault("describe_topic_partitions", _wrong_order, "metadata.describe_topic_partitions"),
    "two-topics": Fault("describe_topic_partitions", _counts_topics, "metadata.describe_topic_partitions"),
}


class BuggyKlamm(PlainKlamm):
    """klamm with one of the faults."""

    def __init__(self, fault: str, overrides: Mapping[str, str]) -> None:
        super().__init__(overrides)
        self._fault = fault

    def _command(self) -> Sequence[str]:
        python, _, _, *rest = super()._command()
        return [python, "-m", "compat.kit.injected_bugs", self._fault, *rest]


def inject(name: str) -> None:
    """Put a fault in the place of its handler; before the handler is first asked."""
    fault = FAULTS[name]
    module = importlib.import_module(f"klamm.server.handlers.{fault.handler}")
    right = module.handle

    def handle(broker: Any, context: Any, request: Any) -> Any:
        response = right(broker, context, request)
        if isinstance(response, Generator):
            return in_steps(response)
        fault.spoil(response)
        return response

    def in_steps(work: Work[Any]) -> Work[Any]:
        response = yield from work
        fault.spoil(response)
        return response

    vars(module)["handle"] = handle


if __name__ == "__main__":
    inject(sys.argv[1])
    sys.exit(klamm_main(sys.argv[2:]))
