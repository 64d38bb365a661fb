"""Renders the report of a run as JUnit XML. Each protocol case, workload check and client suite becomes one test."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final
from xml.etree import ElementTree

from compat.kit.report import Report, response_count
from compat.kit.text import cause_lines, causes_by_id

_NOT_IN_XML: Final = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")

Test = tuple[str, str, list[str], str]
"""One JUnit test: (class name, test name, failure messages, reason for skipping it or "")."""


def document(report: Report) -> str:
    """Return the XML. With a baseline, a test fails only if it has got worse."""
    suite = ElementTree.Element("testsuite", name="klamm compat")
    for group, name, failures, not_run in _tests(report):
        test = ElementTree.SubElement(suite, "testcase", classname=group, name=name)
        if failures:
            failure = ElementTree.SubElement(test, "failure", message=failures[0].partition("\n")[0])
            failure.text = "\n\n".join(failures)
        elif not_run:
            ElementTree.SubElement(test, "skipped", message=not_run)
    counts = {"tests": "testcase", "failures": "*/failure", "errors": "*/error", "skipped": "*/skipped"}
    suite.attrib |= {name: str(len(suite.findall(path))) for name, path in counts.items()}
    root = ElementTree.Element("testsuites")
    root.append(suite)
    ElementTree.indent(root)
    text = _NOT_IN_XML.sub("\ufffd", ElementTree.tostring(root, encoding="unicode"))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{text}\n'


def _tests(report: Report) -> Iterator[Test]:
    failures = _failures(report)
    for row in report["by_case"]:
        is_compared = response_count(row) > 0
        not_run = "" if is_compared else row.get("cut") or next(iter(row.get("skipped", ())), "nothing to compare")
        module, _, name = row["case"].partition(".")
        yield module, name, failures.pop(row["case"], []), not_run
    for check in report.get("workload", {}).get("checks", ()):
        module, _, name = check["check"].partition(".")
        is_new = "baseline" in report and any(row["case"] == check["check"] for row in report["baseline"]["new"])
        in_baseline = "the baseline has not tested it" if is_new else "the baseline has the same causes"
        excuse = f"it has failed, but {in_baseline}" if check["causes"] else ""
        yield module, name, failures.pop(check["check"], []), check["reason"] or excuse
    for suite in report["suites"]:
        yield "suites", suite["suite"], failures.pop(f"suite {suite['suite']}", []), suite.get("not_run", "")
    for name, reasons in failures.items():
        yield "server", name, reasons, ""


def _failures(report: Report) -> dict[str, list[str]]:
    """Return the failure messages, keyed by what failed: a case, a workload check, a suite or "the server"."""
    causes = causes_by_id(report)

    def described(cause: str) -> str:
        return "\n".join(cause_lines(report, causes[cause][1])) if cause in causes else ""

    failures: dict[str, list[str]] = {}
    if "baseline" in report:
        for change in report["baseline"]["worse"]:
            failures.setdefault(change["case"], []).append(f"{described(change['cause'])}\n{change['why']}".strip())
        return failures
    for row in report["by_case"]:
        if row["unexplained"]:
            texts = dict.fromkeys(
                described(cause) for cause in sorted(row.get("causes", ()), key=lambda one: causes[one][0])
            )
            failures[row["case"]] = list(texts) or row.get("differences", ["responses differ"])
    for check in report.get("workload", {}).get("checks", ()):
        failures[check["check"]] = [*map(described, check["causes"])]
    for cause in report.get("causes", ()):
        if cause["grade"] == "serious" and not cause["cases"]:
            failures.setdefault("the server", []).append(described(cause["id"]))
    for name, why in report["broken"].items():
        failures.setdefault(name, []).append(why)
    for suite in (suite for suite in report["suites"] if suite["lost"]):
        failures[f"suite {suite['suite']}"] = [f"{test}: {why}" for test, why in suite["lost"].items()]
    return failures
