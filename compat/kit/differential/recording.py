"""Records Kafka's responses for all cases, so that klamm can be compared with them without Java.

python -m compat.differential.recording              # record the cases that are new or changed
python -m compat.differential.recording 'fetch.*'    # record these again
"""

from __future__ import annotations

import argparse
import json
import lzma
import sys
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from fnmatch import fnmatchcase
from functools import cache
from typing import Any, Final

from compat.harness.kafka_jars import ROOT, MissingTool
from compat.harness.providers import OwnedTarget
from compat.kit import pairs
from compat.kit.differential.cases import SPECIAL, all_cases
from compat.kit.differential.cases.groups import coordinator, create_internal_topics
from compat.kit.differential.cases.transactions import begin
from compat.kit.differential.comparing import Difference, compare, describe
from compat.kit.differential.fingerprint import fingerprint
from compat.kit.differential.run import ON_CONTROLLER, WHOLE, Plan, Run, Step
from compat.kit.running import STOPPED, CaseResult, steps_on
from klamm.kproto.release import KAFKA_VERSION

FOLDER: Final = ROOT / "tests" / "data" / "kafka_responses"
COMMAND: Final = "python -m compat.differential.recording"
_SUFFIX: Final = ".json.xz"


class Outdated(Exception):
    """A case has no recording of its present form."""


class Brokers:
    """A broker of each kind (`pairs.KINDS`), which starts when a case first needs it."""

    def __init__(self, name: str, stack: ExitStack) -> None:
        self._name, self._stack = name, stack
        self._running: dict[str, OwnedTarget] = {}

    def for_case(self, case: str) -> OwnedTarget:
        kind = SPECIAL.get(case, "")
        if kind not in self._running:
            target = pairs.PairSpec(self._name, self._name).make(self._name, pairs.KINDS.get(kind, pairs.SETTINGS))
            self._stack.callback(target.remove)
            target.start()
            self._running[kind] = target
            # Responses must not depend on which cases have run before.
            steps_on(target, "start", _load_coordinators, WHOLE)
        return self._running[kind]


def _load_coordinators(run: Run) -> None:
    create_internal_topics(run)
    for _ in range(3):  # consecutive names are in different partitions
        coordinator(run, run.new_name("group"))
    for _ in range(3):
        begin(run)


@contextmanager
def brokers(name: str) -> Iterator[Brokers]:
    """Brokers of klamm or Kafka, which are removed at the end."""
    with ExitStack() as stack:
        yield Brokers(name, stack)


@cache
def _of_module(module: str) -> dict[str, Any]:
    """Case -> its recording."""
    path = FOLDER / f"{module}{_SUFFIX}"
    return json.loads(lzma.decompress(path.read_bytes())) if path.exists() else {}


def _module(case: str) -> str:
    return case.partition(".")[0]


def outdated() -> list[str]:
    """The cases that have no recording of their present source, by the present release of Kafka."""
    return [name for name, function in all_cases().items() if _origin(name) != [KAFKA_VERSION, fingerprint(function)]]


def _origin(case: str) -> list[str]:
    recorded = _of_module(_module(case)).get(case, {})
    return [recorded.get("kafka"), recorded.get("source")]


def _plan(served: Mapping[str, Sequence[Sequence[int]]]) -> Plan:
    by_brokers, by_controllers = ({key: range(*span) for key, *span in served[at]} for at in ("", ON_CONTROLLER))
    return Plan(by_brokers, by_controllers)


def replay(klamm: Brokers, case: str) -> CaseResult:
    """Run a case on klamm, and compare it with the recording. Raises Outdated."""
    function = all_cases()[case]
    if _origin(case) != [KAFKA_VERSION, fingerprint(function)]:
        raise Outdated(f"{case} is new or changed; record Kafka's responses with `{COMMAND}`")
    recorded = _of_module(_module(case))[case]
    target = klamm.for_case(case)
    began = time.monotonic()
    steps, cut = steps_on(target, case, function, _plan(recorded["served"]))
    left, right = ([Step(*row) for row in rows] for rows in (json.loads(json.dumps(steps)), recorded["steps"]))
    return CaseResult(case, left, right, compare(case, left, right), cut, time.monotonic() - began, Counter())


def failure(case: str, unexplained: Sequence[Difference]) -> str:
    """The message of a test."""
    shown = "".join(f"  {line}\n" for line in describe(unexplained)[:30])
    hint = f"After a change of what the case records, run `{COMMAND} {case}`."
    return f"{len(unexplained)} differences (tested server | reference):\n{shown}{hint}"


def _record(kafka: Brokers, case: str) -> bool:
    """Whether the case has come to its end, and is recorded."""
    function, target = all_cases()[case], kafka.for_case(case)
    served = {
        listener: [[key, span.start, span.stop] for key, span in pairs.serves(target, listener).items()]
        for listener in ("", ON_CONTROLLER)
    }
    steps, _ = steps_on(target, case, function, _plan(served))
    if steps and steps[-1].api == STOPPED:
        print(f"{case} fails with Kafka: {steps[-1].note}: {steps[-1].outcome}", file=sys.stderr)
        return False
    recorded = {"kafka": KAFKA_VERSION, "source": fingerprint(function), "served": served, "steps": steps}
    _of_module(_module(case))[case] = recorded
    _save(_module(case))
    print(f"{case}: {len(steps)} responses", flush=True)
    return True


def _save(module: str) -> None:
    """Without the cases that are gone."""
    cases = all_cases()
    kept = {name: recorded for name, recorded in sorted(_of_module(module).items()) if name in cases}
    path = FOLDER / f"{module}{_SUFFIX}"
    if kept:
        path.write_bytes(lzma.compress(json.dumps(kept, separators=(",", ":")).encode()))
    else:
        path.unlink()


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(COMMAND, description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*", metavar="PATTERN", help="names of cases; '*' is all")
    patterns, cases = parser.parse_args(arguments).patterns, all_cases()
    if unknown := [pattern for pattern in patterns if not any(fnmatchcase(name, pattern) for name in cases)]:
        parser.error(f"no case is called {', '.join(unknown)}")
    chosen = [name for name in cases if any(fnmatchcase(name, one) for one in patterns)] if patterns else outdated()
    FOLDER.mkdir(exist_ok=True)
    for module in (path.name.removesuffix(_SUFFIX) for path in FOLDER.glob(f"*{_SUFFIX}")):
        if _of_module(module).keys() - cases.keys():
            _save(module)
    results = []
    try:
        for kind in ("", *pairs.KINDS):
            with brokers("kafka") as kafka:
                results += [_record(kafka, name) for name in chosen if SPECIAL.get(name, "") == kind]
    except MissingTool as error:
        parser.exit(2, f"{COMMAND}: {error}\n")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
