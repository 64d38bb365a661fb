"""Measure how many planted bugs `klamm explore` finds, how many false alarms it gives, and how well it replays.

The exit status is 1 if an exploration fails, or if the subcommand's goal is not met.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from functools import partial
from pathlib import Path

from compat.bench.run import busy_processes
from compat.features.explore.corpus import APPLICATIONS, Application
from compat.features.explore.exploration import Result, find_alarms, find_bugs, replay

FOUND_PERCENT_MIN = 90
SAME_VERDICT_PERCENT_MIN = 95
_BY_NAME = {application.name: application for application in APPLICATIONS}


def run_all(
    jobs: Sequence[Callable[[], Result]], describe: Callable[[Result], list[str]], options: argparse.Namespace
) -> list[Result]:
    """Run the jobs in parallel. Print each result and rewrite the JSON file as soon as a job has finished."""
    results: list[Result] = []
    with busy_processes(2 if options.busy else 0):
        pool = ThreadPoolExecutor(options.parallel)
        try:
            for future in as_completed([pool.submit(job) for job in jobs]):
                results.append(result := future.result())
                lines = [f"FAILED: {result['error']}"] if result["error"] else describe(result)
                heading = f"{result['application']}: {result['seconds']} s, load {result['load']}"
                print(heading, *lines, sep="\n  ", flush=True)
                if options.json:
                    temporary = options.json.with_name(f"{options.json.name}.tmp")
                    temporary.write_text(json.dumps(results, indent=1), "utf-8")
                    temporary.replace(options.json)
        finally:
            pool.shutdown(cancel_futures=True)
    return results


def measure_bugs(applications: Sequence[Application], options: argparse.Namespace) -> bool:
    def describe(result: Result) -> list[str]:
        return [
            f"found  {bug}: {', '.join(faults)}" if faults else f"MISSED {bug}"
            for bug, faults in result["bugs"].items()
        ]

    results = run_all([partial(find_bugs, application) for application in applications], describe, options)
    is_found = [bool(faults) for result in results for faults in result["bugs"].values()]
    print(f"found {sum(is_found)} of {len(is_found)} planted bugs")
    return 100 * sum(is_found) >= FOUND_PERCENT_MIN * len(is_found) and not any(result["error"] for result in results)


def measure_alarms(applications: Sequence[Application], options: argparse.Namespace) -> bool:
    def describe(result: Result) -> list[str]:
        verdicts = Counter(run["verdict"] for run in result["report"]["runs"])
        return [", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common())] + [
            f"ALARM {alarm['verdict']} {alarm['fault']}: {alarm['effect']}\n    {alarm['replay']}"
            for alarm in result["alarms"]
        ]

    jobs = [partial(find_alarms, application) for _ in range(options.times) for application in applications]
    results = run_all(jobs, describe, options)
    alarms, failures = sum(len(result["alarms"]) for result in results), sum(bool(r["error"]) for r in results)
    print(f"{alarms} alarms in {len(results)} explorations, of which {failures} failed")
    return alarms == failures == 0


def measure_replays(applications: Sequence[Application], options: argparse.Namespace) -> bool:
    names = {application.name for application in applications}
    findings = []
    for result in json.loads(options.findings.read_bytes()):
        first_faults = {faults[0] for faults in result.get("bugs", {}).values() if faults}
        findings += [
            (result["application"], finding)
            for finding in result["report"]["findings"]
            if result["application"] in names and (finding["fault"] in first_faults or not options.one_per_bug)
        ]
    if not findings:
        sys.exit(f"{options.findings} has no findings to replay for these applications")
    jobs = [partial(replay, name, finding, options.times) for name, finding in findings]
    results = run_all(jobs, lambda each: [f"{each['expected']} {each['fault']}: {dict(each['verdicts'])}"], options)
    reliable = sum(
        100 * each["verdicts"][each["expected"]] >= SAME_VERDICT_PERCENT_MIN * options.times for each in results
    )
    print(f"{reliable} of {len(results)} findings kept their verdict in at least {SAME_VERDICT_PERCENT_MIN} % of runs")
    return reliable == len(results)


def _positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


def _application(name: str) -> Application:
    if name not in _BY_NAME:
        raise argparse.ArgumentTypeError(f"{name!r} is not one of {', '.join(_BY_NAME)}")
    return _BY_NAME[name]


def _parser() -> argparse.ArgumentParser:
    shared = argparse.ArgumentParser(add_help=False)
    shared.add_argument("applications", nargs="*", type=_application, help=f"default: all of {', '.join(_BY_NAME)}")
    shared.add_argument(
        "--parallel", type=_positive, default=1, metavar="N", help="explorations at a time (default: 1)"
    )
    shared.add_argument("--busy", action="store_true", help="keep two other processes busy meanwhile")
    shared.add_argument("--json", type=Path, metavar="FILE", help="rewrite this file after each exploration")
    parser = argparse.ArgumentParser(prog="python -m compat.features.explore", description=__doc__)
    commands = parser.add_subparsers(required=True)
    bugs = commands.add_parser(
        "bugs", parents=[shared], help=f"explore the buggy versions; goal: {FOUND_PERCENT_MIN} %% of the bugs are found"
    )
    bugs.set_defaults(measure=measure_bugs)
    corrected = commands.add_parser(
        "corrected", parents=[shared], help="explore the corrected versions; goal: no alarm"
    )
    corrected.add_argument("--times", type=_positive, default=1, metavar="N", help="explorations of each (default: 1)")
    corrected.set_defaults(measure=measure_alarms)
    replays = commands.add_parser(
        "replay", parents=[shared], help=f"replay findings; goal: {SAME_VERDICT_PERCENT_MIN} %% keep their verdict"
    )
    replays.add_argument("--findings", type=Path, required=True, metavar="FILE", help="the --json file of `bugs`")
    replays.add_argument("--times", type=_positive, default=20, metavar="N", help="replays of each (default: 20)")
    replays.add_argument("--one-per-bug", action="store_true", help="replay only one finding for each planted bug")
    replays.set_defaults(measure=measure_replays)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    parser = _parser()
    options = parser.parse_args(arguments)
    if options.json and not options.json.parent.is_dir():
        parser.error(f"--json: the directory {options.json.parent} does not exist")
    if "findings" in options and not options.findings.is_file():
        parser.error(f"--findings: {options.findings} does not exist; write it with `bugs --json`")
    return 0 if options.measure(options.applications or APPLICATIONS, options) else 1


if __name__ == "__main__":
    sys.exit(main())
