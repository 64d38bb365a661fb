"""`--baseline`: compares a run with the JSON report of an earlier one, and lists what has got worse."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from compat.clients.uses import PASSED
from compat.kit.differential.step import ON_CONTROLLER
from compat.kit.findings.causes import WORDING
from compat.kit.findings.grades import rank
from compat.kit.findings.ordinary import LATER_CONNECTIONS
from compat.kit.library_runs import SUITE_SUFFIX
from compat.kit.report import CaseRow, CauseInCase, Change, Changes, Options, Report, response_count
from compat.kit.workload.results import NOT_TESTED
from klamm.kproto.apis import APIS
from klamm.system.nesting import parse_json
from klamm.system.text_files import decode_text, read_limited

_STEPS_MAX: Final = 100_000
_SAME_OPTIONS: Final = ("against", "short", "quick", "disposable", "strict")


def read(path: Path, now: Options) -> Report:
    """Load the baseline report. Raises ValueError if it is unusable, or its options differ from this run's (`now`).

    A saved baseline may lack keys such as `restart`, `quick`, `clients` and `workload`. A missing option counts as off,
    and a missing part as not tested.
    """
    try:
        before: Report = parse_json(decode_text(read_limited(path)))
    except OSError as error:
        raise ValueError(f"cannot read the baseline {path}: {error.strerror}; write one with --json") from None
    except ValueError as error:
        raise ValueError(f"the baseline {path} is not JSON ({error}); write one with --json") from None
    try:
        compared(before, before)
        is_unfinished = before.get("unfinished")
    except (AttributeError, KeyError, TypeError, ValueError):
        raise ValueError(f"{path} is not a report with causes; write a new baseline with --json") from None
    if is_unfinished:
        raise ValueError(f"the baseline {path} is from a run that did not finish")
    for key in _SAME_OPTIONS:
        if before.get(key, False) != now[key]:
            values = f"{json.dumps(before.get(key, False))} in the baseline, and {json.dumps(now[key])} now"
            raise ValueError(f"the baseline {path} needs the same --{key} as this run: it is {values}")
    if before.get("restart") and not now.get("restart"):
        raise ValueError(f"the baseline {path} is from a run with --restart, so this run needs that option too")
    return before


def compared(before: Report, now: Report) -> Changes:
    """Compare this run with the baseline, and return what got worse, what was fixed, and which checks are new."""
    earlier = {row["case"]: row for row in before["by_case"]}
    shared = [(earlier[row["case"]], row) for row in now["by_case"] if row["case"] in earlier]
    worse = [change for old, row in shared for change in _worse_in_case(old, row, before.get("advertised", {}))]
    worse += _lost_versions(before, now)
    worse += [_change(name, "", why) for name, why in now["broken"].items() if name not in before["broken"]]
    suites = _compared_suites(before, now)
    worse += suites["worse"]
    were = {
        cause for old, row in shared if response_count(row) >= response_count(old) for cause in old.get("causes", ())
    }
    remain = {cause for row in now["by_case"] for cause in row.get("causes", ())}
    known = {cause["id"] for cause in before["causes"]}
    if were - remain or _message_count(now) > _message_count(before):
        known.add(WORDING)  # a fix has added messages, or has uncovered them
    for cause in (cause for cause in now["causes"] if not cause["cases"] and cause["id"] not in known):
        worse.append(_change("the server", cause["id"], f"a new {cause['grade']} difference"))
    checks = _compared_checks(before, now)
    return {
        "worse": worse + checks["worse"],
        "fixed": sorted(were - remain) + checks["fixed"],
        "new": suites["new"] + checks["new"],
    }


def _compared_suites(before: Report, now: Report) -> Changes:
    """Compare the real client libraries' test results with the baseline report, and return the changes.

    This covers their test suites and the kit's short scenarios, such as producing. A failed scenario is a regression
    only if it passed in the baseline.
    """
    lost = {(suite["suite"], test) for suite in before["suites"] for test in suite["lost"]}
    ran = {suite["suite"] for suite in before["suites"] if "target" in suite}
    passed = {
        (row["client"] + SUITE_SUFFIX, use)
        for row in before.get("clients", ())
        for use, cell in row["uses"].items()
        if "run" in cell and cell["run"]["outcome"] == PASSED
    }
    worse: list[Change] = []
    new: list[Change] = []
    for name, test in ((suite["suite"], test) for suite in now["suites"] for test in suite["lost"]):
        if (name, test) in lost:
            continue
        change = _change(f"suite {name}", "", f"the test {test} fails")
        if name.endswith(SUITE_SUFFIX):
            (worse if (name, test) in passed else new).append(change)
        elif name in ran:
            worse.append(change)
    return {"worse": worse, "new": new, "fixed": []}


def _compared_checks(before: Report, now: Report) -> Changes:
    """Compare the results of the checks under load with the baseline report.

    A check that the baseline did not run is listed as new, and never as a regression.
    """
    old_rows, rows = (each["workload"]["checks"] if "workload" in each else [] for each in (before, now))
    earlier = {row["check"]: row for row in old_rows if row["result"] != NOT_TESTED}
    known = {cause for row in earlier.values() for cause in row["causes"]}
    worse, new, fixed = [], [], set()
    for row in rows:
        if (old := earlier.get(row["check"])) is None:
            new += [_change(row["check"], "", row["result"])] * (row["result"] != NOT_TESTED)
        elif row["result"] == NOT_TESTED:
            worse.append(_change(row["check"], "", f"it can no longer be tested: {row['reason']}"))
        else:
            # A race need not show in each check that it can affect, so a cause that the baseline has anywhere is known.
            worse += [_change(row["check"], cause, "a new anomaly") for cause in row["causes"] if cause not in known]
            fixed.update(old["causes"])
    return {"worse": worse, "new": new, "fixed": sorted(fixed.difference(*(row["causes"] for row in rows)))}


def _change(case: str, cause: str, why: str) -> Change:
    return {"case": case, "cause": cause, "why": why}


def _message_count(report: Report) -> int:
    return report["texts"]["messages"] if "texts" in report else 0


def _numbers(ranges: Sequence[Sequence[int]]) -> set[int]:
    return {number for first, last in ranges for number in range(first, min(last, _STEPS_MAX) + 1)}


def _worse_in_case(old: CaseRow, new: CaseRow, advertised: Mapping[str, Sequence[int]]) -> list[Change]:
    """Return the regressions in one test case. `advertised` has the server's API version ranges in the baseline run."""
    before, now = old.get("causes", {}), new.get("causes", {})
    changes = [
        _change(new["case"], cause, why)
        for cause, each in now.items()
        if (why := _why_worse(before.get(cause), each))
        and not _was_out_of_sight(old, before.get(cause), each, advertised)
    ]
    counts = response_count(old), response_count(new)
    if not now and new["unexplained"] > old["unexplained"]:
        changes.append(_change(new["case"], "", f"{new['unexplained']} responses differ, up from {old['unexplained']}"))
    elif (
        not changes
        and counts[1] < counts[0]
        and (new.get("cut", "") != old.get("cut", "") or counts[1] < counts[0] / 2)
    ):
        why = f"{counts[1]} responses can be compared, down from {counts[0]}"
        changes.append(_change(new["case"], "", why + (f": {new['cut']}" if new.get("cut") else "")))
    return changes


def _why_worse(before: CauseInCase | None, now: CauseInCase) -> str:
    if before is None:
        return f"a new {now['grade']} difference"
    if rank(now["grade"]) < rank(before["grade"]):
        return f"it was {before['grade']}, and is now {now['grade']}"
    if now["responses"] > before["responses"]:
        return f"{now['responses']} responses differ, up from {before['responses']}"
    return ""


def _was_out_of_sight(
    old: CaseRow, before: CauseInCase | None, now: CauseInCase, advertised: Mapping[str, Sequence[int]]
) -> bool:
    """Return whether a difference is new only because the baseline run did not test those steps or API versions.

    Such a difference is not a regression. For example, fixing one bug lets a case reach later steps, which may show
    other bugs.
    """
    before = before or {"grade": "", "responses": 0, "steps": [], "versions": []}
    added = {(api, version) for api, version, _ in now["versions"]} - {(row[0], row[1]) for row in before["versions"]}
    is_always_sent = old["case"] in LATER_CONNECTIONS
    if added and not is_always_sent and all(_is_newly_advertised(api, version, advertised) for api, version in added):
        return True
    if "compared_steps" not in old:
        return response_count(old) == 0
    steps = _numbers(now["steps"]) - _numbers(before["steps"])
    return bool(steps) and 0 not in steps and steps.isdisjoint(_numbers(old["compared_steps"]))


def _is_newly_advertised(api: str, version: int, advertised: Mapping[str, Sequence[int]]) -> bool:
    """Return whether this API version is missing from `advertised`, the server's versions in the baseline run.

    Return False if `api` is not a Kafka API, such as "frame", which labels requests sent as raw bytes.
    """
    low, high = advertised.get(api, (0, -1))
    return any(known.name == api.removesuffix(ON_CONTROLLER) for known in APIS.values()) and not low <= version <= high


def _lost_versions(before: Report, now: Report) -> Iterator[Change]:
    if "advertised" not in now:
        return
    for api, (low, high) in before.get("advertised", {}).items():
        new_low, new_high = now["advertised"].get(api, (0, -1))
        if new_low > low or new_high < high:
            left = f"only v{new_low} to v{new_high}" if new_high >= 0 else "no version"
            yield _change("advertised versions", "", f"{api} had v{low} to v{high}, and now has {left}")
