"""Records Kafka's responses for all cases, so that a server can be compared with them without Java.

python -m compat.kit.differential.recording              # record the cases that are new or changed
python -m compat.kit.differential.recording 'fetch.*'    # record these again
"""

from __future__ import annotations

import argparse
import json
import lzma
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from fnmatch import fnmatchcase
from typing import Any, Final

from compat.harness.kafka_jars import MissingTool
from compat.harness.providers import OwnedTarget
from compat.kit import pairs
from compat.kit.case_comparison import CaseResult, as_reference, load_coordinators, run_case, steps_on
from compat.kit.differential.cases import SPECIAL, all_cases
from compat.kit.differential.comparing import Difference, describe
from compat.kit.differential.fingerprint import fingerprint
from compat.kit.differential.plan import RECORDED_PREFIX, RECORDED_TOKEN, WHOLE, Plan
from compat.kit.differential.recorded import ADVERTISED, FOLDER, SUFFIX, RecordedKafka, as_row, module_of, recordings_of
from compat.kit.differential.step import ON_CONTROLLER, STOPPED
from klamm.kproto.release import KAFKA_VERSION

COMMAND: Final = "python -m compat.kit.differential.recording"


class Outdated(Exception):
    """A case has no recording, or has changed since it was recorded."""


class Brokers:
    """Starts brokers on demand: one for each set of broker settings (`pairs.KINDS`) that the cases need."""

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
            steps_on(target, "start", load_coordinators, WHOLE)
        return self._running[kind]


@contextmanager
def brokers(name: str) -> Iterator[Brokers]:
    """Yield a `Brokers` that starts klamm or Kafka (`name`) on demand. Remove the brokers when the block exits."""
    with ExitStack() as stack:
        yield Brokers(name, stack)


def outdated() -> list[str]:
    """Return the cases that are new, have changed, or were recorded with another Kafka release."""
    return [name for name, function in all_cases().items() if _origin(name) != [KAFKA_VERSION, fingerprint(function)]]


def _origin(case: str) -> list[str]:
    recorded = recordings_of(module_of(case)).get(case, {})
    return [recorded.get("kafka"), recorded.get("source")]


def _plan(target: OwnedTarget) -> Plan:
    return Plan(pairs.serves(target), pairs.serves(target, ON_CONTROLLER), token=RECORDED_TOKEN)


def replay(klamm: Brokers, case: str) -> CaseResult:
    """Run a test case on klamm, and compare the responses with those recorded from Kafka.

    Raises Outdated if the case has no up-to-date recording.
    """
    function = all_cases()[case]
    if _origin(case) != [KAFKA_VERSION, fingerprint(function)]:
        raise Outdated(f"{case} is new or changed; record Kafka's responses with `{COMMAND}`")
    pair = pairs.pair_of(klamm.for_case(case), RecordedKafka())
    return run_case(pair, case, function, pair.plan())


def failure(case: str, unexplained: Sequence[Difference]) -> str:
    """Return the test failure message for a case in which the responses differ for no documented reason."""
    shown = "".join(f"  {line}\n" for line in describe(unexplained)[:30])
    hint = f"After a change of what the case records, run `{COMMAND} {case}`."
    return f"{len(unexplained)} differences (tested server | reference):\n{shown}{hint}"


def _record(kafka: Brokers, case: str) -> dict[str, Any] | None:
    """Run a case with all of its requests. Return its recording, or None if an exception stops it."""
    function, target = all_cases()[case], kafka.for_case(case)
    steps, _ = steps_on(target, case, function, _plan(target))
    if stops := [step.note for step in steps if step.api == STOPPED]:
        print(f"{case} fails with Kafka: {stops[0]}", file=sys.stderr)
        return None
    recording: dict[str, Any] = {
        "kafka": KAFKA_VERSION,
        "source": fingerprint(function),
        "steps": list(map(as_row, steps)),
    }
    if case == ADVERTISED:
        served = {listener: pairs.serves(target, listener).items() for listener in ("", ON_CONTROLLER)}
        recording["served"] = {at: [[key, v.start, v.stop] for key, v in rows] for at, rows in served.items()}
    return recording


def _record_guarded(kafka: Brokers, case: str) -> dict[str, Any]:
    """Record a case with only the requests that are safe on a server that holds other people's data."""
    target = kafka.for_case(case)
    steps, cut = as_reference(
        *steps_on(target, case, all_cases()[case], _plan(target)._replace(prefix=RECORDED_PREFIX))
    )
    if stops := [step.note for step in steps if step.api == STOPPED]:
        raise RuntimeError(f"{case} fails with Kafka behind the guard: {stops[0]}")
    return {"steps": list(map(as_row, steps)), "cut": cut}


def _record_kind(kind: str, cases: Sequence[str]) -> bool:
    """Record the cases that need the broker settings named `kind`, and return whether all of them completed."""
    is_complete = True
    with brokers("kafka") as kafka, brokers("kafka") as guarded_kafka, ThreadPoolExecutor(1) as pool:
        for case in cases:
            guarded = None if kind else pool.submit(_record_guarded, guarded_kafka, case)
            if (recording := _record(kafka, case)) is None:
                is_complete = False
                continue
            recordings_of(module_of(case))[case] = recording | ({"guarded": guarded.result()} if guarded else {})
            _save(module_of(case))
            print(f"{case}: {len(recording['steps'])} responses", flush=True)
    return is_complete


def _save(module: str) -> None:
    """Write a module's recordings to its file, dropping those of cases that no longer exist."""
    cases = all_cases()
    kept = {name: recorded for name, recorded in sorted(recordings_of(module).items()) if name in cases}
    path = FOLDER / f"{module}{SUFFIX}"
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
    for module in (path.name.removesuffix(SUFFIX) for path in FOLDER.glob(f"*{SUFFIX}")):
        if recordings_of(module).keys() - cases.keys():
            _save(module)
    try:
        kinds = ("", *pairs.KINDS)
        results = [_record_kind(kind, [name for name in chosen if SPECIAL.get(name, "") == kind]) for kind in kinds]
    except MissingTool as error:
        parser.exit(2, f"{COMMAND}: {error}\n")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
