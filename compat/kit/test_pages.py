"""The pages in docs/ are generated from the committed results, which are complete. No broker is needed."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from compat.clients.suites import all_suites
from compat.kit import pages
from compat.kit.differential.cases import all_cases
from compat.kit.differential.known import KNOWN
from compat.kit.library_runs import SUITE_SUFFIX
from compat.kit.text import not_passed

REPORT = json.loads(pages.KLAMM.read_text())
ITSELF = json.loads(pages.ITSELF.read_text())


@pytest.mark.parametrize("path", pages.generated(), ids=lambda path: path.name)
def test_page_is_up_to_date(path: Path) -> None:
    assert path.read_text() == pages.generated()[path], "run python -m compat.kit.pages"


def test_no_difference_is_unexplained() -> None:
    assert [row["case"] for row in REPORT["by_case"] if row["unexplained"]] == []
    assert (REPORT["unexplained"], REPORT["texts"]["unexplained"]) == (0, 0)
    assert REPORT["answers"] == REPORT["equal"] + REPORT["explained"]


def test_kafka_equals_itself_in_cases_of_the_card() -> None:
    assert (ITSELF["unexplained"], ITSELF["explained"], ITSELF["broken"]) == (0, 0, {})
    assert set(ITSELF["case_names"]) == {row["case"] for row in REPORT["by_case"]}


def test_a_summary_gives_the_same_page_as_its_report():
    summary = pages.summary(REPORT)
    assert "by_case" not in summary
    assert pages.compatibility(REPORT, summary, summary) == pages.compatibility(REPORT, REPORT, REPORT)


def test_every_client_suite_ran_on_both_and_lost_nothing() -> None:
    rows = [row for row in REPORT["suites"] if not row["suite"].endswith(SUITE_SUFFIX)]
    assert {row["suite"] for row in rows} == {suite.name for suite in all_suites()}
    for row in rows:
        assert (row["lost"], row["target"]["failed"], row["against"]["failed"]) == ({}, {}, {}), row["suite"]
        assert row["against"]["passed"] > 0, row["suite"]
        # A list has the reason of every test that fails only with klamm.
        explained = sum(map(len, not_passed(row).values()))
        assert row["target"]["passed"] + explained >= row["against"]["passed"], row["suite"]


def test_result_has_every_version_and_only_existing_cases() -> None:
    assert {row["case"] for row in REPORT["by_case"]} <= set(all_cases())
    assert REPORT["not_asked"] == []
    assert not (REPORT["short"] or REPORT.get("quick"))


def test_known_differences_are_numbered_and_met() -> None:
    numbers = [entry.number for entry in KNOWN]
    assert numbers == sorted(set(numbers))
    met = {number for row in REPORT["by_case"] for number in row["known"]}
    met |= {row["known"] for row in REPORT["texts"]["explained"]}
    # The response to a random request can depend on the order of threads before it.
    certain = {
        e.number for e in KNOWN if not all(str(one.case).startswith("random_requests.") for one in e.places + e.texts)
    }
    assert certain <= met
    assert all(entry.places or entry.texts or (pages.DOCS.parent / entry.test).is_file() for entry in KNOWN)
