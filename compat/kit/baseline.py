"""`--baseline`: compares a run with the JSON report of an earlier one, and lists what has got worse."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from compat.kit.findings.grades import rank
from klamm.system.text_files import decode_text

Report = Mapping[str, Any]

_SAME_OPTIONS: Final = {"against": "--against", "short": "--short", "disposable": "--disposable"}


def read(path: Path, now: Report) -> Report:
    """Read a baseline for a run whose options are in `now`. Raises ValueError if the file cannot serve as one."""
    try:
        before = json.loads(decode_text(path.read_bytes()))
    except OSError as error:
        raise ValueError(f"cannot read the baseline {path}: {error.strerror}; write one with --json") from None
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the baseline {path} is not JSON ({error}); write one with --json") from None
    try:
        compared(before, before)
        is_unfinished = before.get("unfinished")
    except (AttributeError, KeyError, TypeError, ValueError):
        raise ValueError(f"{path} is not a report with causes; write a new baseline with --json") from None
    if is_unfinished:
        raise ValueError(f"the baseline {path} is from a run that did not finish")
    for key, option in _SAME_OPTIONS.items():
        if before.get(key) != now[key]:
            values = f"{json.dumps(before.get(key))} in the baseline, and {json.dumps(now[key])} now"
            raise ValueError(f"the baseline {path} needs the same {option} as this run: it is {values}")
    return dict(before)


def compared(before: Report, now: Report) -> dict[str, Any]:
    """Return what is worse than in the baseline, and the ids of the causes that are gone."""
    earlier = {row["case"]: row for row in before["by_case"]}
    shared = [(earlier[row["case"]], row) for row in now["by_case"] if row["case"] in earlier]
    worse = [change for old, new in shared for change in _worse_in_case(old, new, _in_new_versions(before, new))]
    worse += _lost_versions(before, now)
    worse += [_change(name, "", why) for name, why in now["broken"].items() if name not in before["broken"]]
    lost = {(suite["suite"], test) for suite in before["suites"] for test in suite["lost"]}
    ran = {suite["suite"] for suite in before["suites"] if "target" in suite}
    for suite in (suite for suite in now["suites"] if suite["suite"] in ran):
        tests = [test for test in suite["lost"] if (suite["suite"], test) not in lost]
        worse += [_change(f"suite {suite['suite']}", "", f"the test {test} fails") for test in tests]
    were = {cause for old, _ in shared for cause in old.get("causes", ())}
    remain = {cause for row in now["by_case"] for cause in row.get("causes", ())}
    return {"worse": worse, "fixed": sorted(were - remain), "causes_before": len(before["causes"])}


def _change(case: str, cause: str, why: str) -> dict[str, str]:
    return {"case": case, "cause": cause, "why": why}


def _compared(row: Report) -> int:
    return int(row["equal"] + row["explained"] + row["unexplained"])


def _in_new_versions(before: Report, row: Report) -> set[str]:
    """Return the ids of a case's causes that appear only in API versions that the baseline did not advertise."""

    def is_new(api: str, version: int) -> bool:
        low, high = before.get("advertised", {}).get(api, (0, -1))
        return not low <= version <= high

    causes = row.get("causes", {}).items()
    return {cause for cause, each in causes if all(is_new(api, version) for api, version, _ in each["versions"])}


def _worse_in_case(old: Report, new: Report, in_new_versions: set[str]) -> Iterator[dict[str, str]]:
    before, now = old.get("causes", {}), new.get("causes", {})
    # A fix uncovers the steps that its cause has hidden. Their differences are not new.
    was_hidden = bool(old.get("not_counted") or old.get("cut"))
    is_uncovered = was_hidden and (bool(before.keys() - now.keys()) or _compared(new) > _compared(old))
    for cause, each in now.items():
        if is_uncovered or cause in in_new_versions:
            continue
        if cause not in before:
            yield _change(new["case"], cause, f"a new {each['grade']} difference")
        elif rank(each["grade"]) < rank(before[cause]["grade"]):
            yield _change(new["case"], cause, f"it was {before[cause]['grade']}, and is now {each['grade']}")
        elif each["responses"] > before[cause]["responses"]:
            yield _change(
                new["case"], cause, f"{each['responses']} responses differ, up from {before[cause]['responses']}"
            )


def _lost_versions(before: Report, now: Report) -> Iterator[dict[str, str]]:
    if "advertised" not in now:
        return
    for api, (low, high) in before.get("advertised", {}).items():
        new_low, new_high = now["advertised"].get(api, (0, -1))
        if new_low > low or new_high < high:
            left = f"only v{new_low} to v{new_high}" if new_high >= 0 else "no version"
            yield _change("advertised versions", "", f"{api} had v{low} to v{high}, and now has {left}")
