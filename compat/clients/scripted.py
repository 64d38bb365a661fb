"""Runs client scripts against a broker, and compares each step's outcome with the outcome recorded on real Kafka.

A step has a name and an outcome, which is text or JSON that is the same in every run. Kafka's outcomes are in
`outcomes.json` in the client's folder. Scripts therefore need no assertions, and cannot have wrong ones.

    python -m compat.clients.scripted [SCRIPT ...] --target klamm|kafka|HOST:PORT    # compare
    python -m compat.clients.scripted SCRIPT --target kafka --record                 # record real Kafka's outcomes
"""

from __future__ import annotations

import argparse
import importlib
import json
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from compat.clients.allow_list import Lists, run_and_check
from compat.clients.scenario import free_name
from compat.clients.suites import Result, Suite, suite_modules
from compat.harness.external import DISPOSABLE_HELP, ExternalTarget, interrupt_on_signals
from compat.harness.kafka_jars import ROOT
from compat.harness.targets import KafkaTarget, KlammTarget, Target
from compat.kit.guard.gate import INVALID_NAME, NOT_CONFINED, gated

Outcomes = dict[str, Any]
_KINDS: Mapping[str, type[KlammTarget] | type[KafkaTarget]] = {"klamm": KlammTarget, "kafka": KafkaTarget}
SCRIPT_TIMEOUT_S = 420.0
_NOT_ON_GUARDED = {
    **dict.fromkeys(("create-topic-bad-name", "produce-bad-topic"), INVALID_NAME),
    **dict.fromkeys(
        ("describe-cluster", "describe-topic", "list-topics", "configs"), "it shows the size or settings of the server"
    ),
}


class Script(NamedTuple):
    """A fixed series of calls to a client library, whose outcomes are compared with those on real Kafka.

    `run(bootstrap, name)` makes the calls. `name` is a unique prefix for the topics and groups that they use.
    """

    name: str
    version: str
    folder: Path
    run: Callable[[str, str], Outcomes]
    needs: Sequence[str] = ()
    packages: Sequence[str] = ()
    is_confined: bool = False
    """Whether the script changes only topics and groups whose names start with the prefix that it is given.

    Only such a script may run on a server that holds other people's data.
    """

    def recorded(self) -> Outcomes:
        """Return each step's outcome on real Kafka. The result is empty before the first `--record`."""
        file = self._file()
        found: Outcomes = json.loads(file.read_text()).get(self.name, {}) if file.exists() else {}
        return found

    def record(self, outcomes: Outcomes) -> None:
        file = self._file()
        known = json.loads(file.read_text()) if file.exists() else {}
        known[self.name] = outcomes
        file.write_text(json.dumps(dict(sorted(known.items())), indent=1, ensure_ascii=False) + "\n")

    def _file(self) -> Path:
        return self.folder / "outcomes.json"

    def lists(self) -> Lists:
        """Sort the script's recorded steps into those that must match Kafka and those that may differ.

        A step may differ if `tests.later`, `tests.explained` or `tests.unfit` lists it as `script::step`.
        """
        lists = Lists.of(self.folder)
        steps = {self.test(step) for step in self.recorded()}
        others = {
            kind: {name: why for name, why in getattr(lists, kind).items() if name in steps}
            for kind in ("later", "explained", "unfit")
        }
        listed = {name for names in others.values() for name in names}
        return lists._replace(allow=dict.fromkeys(sorted(steps - listed), ""), **others)

    def test(self, step: str) -> str:
        return f"{self.name}::{step}"

    def compare(self, bootstrap: str) -> Result:
        """Run the script. A step passes if its outcome equals the recorded one."""
        recorded = self.recorded()
        try:
            # Convert to JSON and back, as for the recording: tuples become lists, and keys become strings.
            seen = json.loads(json.dumps(self.run(bootstrap, free_name(self.name.replace("_", "-")))))
        except (StepsFailed, subprocess.TimeoutExpired) as error:
            why = str(error).strip().splitlines()[-1][:300]
            return Result([], {self.test(step): f"the script ended badly: {why}" for step in recorded})
        failed = {
            self.test(step): f"Kafka: {_short(expected)}; here: {_short(seen.get(step, 'no outcome'))}"
            for step, expected in recorded.items()
            if seen.get(step, _NOTHING) != expected
        }
        failed |= {self.test(step): "not recorded on real Kafka" for step in seen if step not in recorded}
        return Result([self.test(step) for step in seen if self.test(step) not in failed], failed)

    def compare_confined(self, target: Target) -> Result:
        """Run the script on a server whose existing data is protected by the kit's proxy (`kit/guard/gate.py`).

        The steps in `_NOT_ON_GUARDED` may fail on such a server, because they use invalid names or depend on its
        settings. Their failures are reported as skips.
        """
        result = self.lists().sorted_out(target.name, self.compare(target.bootstrap))
        reasons = {self.test(step): why for step, why in _NOT_ON_GUARDED.items() if self.test(step) in result.failed}
        failed = {test: why for test, why in result.failed.items() if test not in reasons}
        return Result(result.passed, failed, {**result.skipped, **reasons})

    def suite(self) -> Suite:
        """Wrap the script as a `Suite` for the compatibility kit.

        If a step differs from Kafka and is allowed to, it is reported as skipped. If `tests.later` lists every step,
        klamm lacks the feature, so the script is not run there: it would only wait for a timeout.
        """

        def run(target: Target) -> Result:
            lists = self.lists()
            if target.name == "klamm" and not lists.allow and lists.later.keys() == {*map(self.test, self.recorded())}:
                return Result([], {}, {test: f"{why} [not run]" for test, why in lists.later.items()})
            return lists.sorted_out(target.name, self.compare(target.bootstrap))

        confined = self.compare_confined if self.is_confined else None
        return Suite(self.name, self.version, run, needs=self.needs, packages=self.packages, run_confined=confined)


_NOTHING = object()


def _short(outcome: object) -> str:
    text = outcome if isinstance(outcome, str) else json.dumps(outcome, ensure_ascii=False)
    return text if len(text) <= 300 else f"{text[:300]}..."


class StepsFailed(RuntimeError):
    """A script's program failed. The message has the end of its output."""


def steps_of(command: Sequence[str], *, directory: Path | None = None, timeout_s: float = SCRIPT_TIMEOUT_S) -> Outcomes:
    """Run a program that prints one JSON line {"step", "outcome"} per step. Raises StepsFailed if it fails."""
    done = subprocess.run(
        command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout_s, check=False
    )
    if done.returncode != 0:
        raise StepsFailed(f"{command[0]} ended with status {done.returncode}:\n{(done.stdout + done.stderr)[-4000:]}")
    lines = [json.loads(line) for line in done.stdout.splitlines() if line.startswith('{"step"')]
    return {line["step"]: line["outcome"] for line in lines}


def module_steps(module: str, bootstrap: str, name: str) -> Outcomes:
    """Run a script with `python -m module`, to keep the client's threads and warnings out of this process."""
    return steps_of([sys.executable, "-m", module, bootstrap, name], directory=ROOT)


def print_outcomes(outcomes: Outcomes) -> None:
    """Print outcomes in the format that `steps_of` reads."""
    for step, outcome in outcomes.items():
        print(json.dumps({"step": step, "outcome": outcome}))


def all_scripts() -> dict[str, Script]:
    """Return all client scripts by name, collected from the `SCRIPTS` list in each folder's `suite.py`."""
    modules = [importlib.import_module(module) for module in suite_modules().values()]
    return {script.name: script for module in modules for script in getattr(module, "SCRIPTS", ())}


def check(script: Script, target: Target) -> int:
    """Run a client script, print how its outcomes compare with Kafka's, and return an exit status.

    If a step that must match Kafka differs, the script runs once more. The status is 1 if the step still differs.
    """

    def run(names: Collection[str] | None) -> Result:
        result = script.compare(target.bootstrap)
        if names is None:
            return result
        return Result(
            [name for name in result.passed if name in names],
            {name: why for name, why in result.failed.items() if name in names},
        )

    return run_and_check(script.name, script.version, target.name, script.lists(), run)


def main() -> int:
    scripts = all_scripts()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scripts", nargs="*", metavar="SCRIPT", help=f"all, or some of {', '.join(scripts)}")
    parser.add_argument("--target", default="klamm", help="klamm, kafka, or HOST:PORT")
    parser.add_argument("--disposable", action="store_true", help=DISPOSABLE_HELP)
    parser.add_argument("--record", action="store_true", help="write the outcomes down as real Kafka's")
    options = parser.parse_args()
    if options.record and options.target != "kafka":
        parser.error("only real Kafka's outcomes are recorded")
    if unknown := [name for name in options.scripts if name not in scripts]:
        parser.error(f"no such script: {', '.join(unknown)}")
    kind = _KINDS.get(options.target)
    status = 0
    try:
        broker = kind() if kind is not None else ExternalTarget(options.target, is_disposable=options.disposable)
    except ValueError as error:
        parser.error(f"--target {error}")
    interrupt_on_signals()
    with broker, gated(broker) as (target, _):
        for name in options.scripts or scripts:
            script = scripts[name]
            began = time.monotonic()
            if options.record:
                script.record(script.run(target.bootstrap, free_name(name.replace("_", "-"))))
                print(f"{name}: recorded in {time.monotonic() - began:.1f} s")
            elif kind is not None or options.disposable:
                status |= check(script, target)
            elif script.is_confined:
                result = script.compare_confined(target)
                for verdict, tests in (("skipped", result.skipped), ("failed", result.failed)):
                    sys.stdout.writelines(f"{test}: {verdict}: {why}\n" for test, why in tests.items())
                print(f"{name}: {len(result.passed)} passed")
                status |= bool(result.failed)
            else:
                print(f"{name}: skipped: {NOT_CONFINED}")
    return status


if __name__ == "__main__":
    sys.exit(main())
