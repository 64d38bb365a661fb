"""Tests how samples become the goals table and the benchmarks page. No broker is needed."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from compat.bench import goals, page, publishing
from compat.bench.__main__ import lines, native_warnings, parse
from compat.bench.metrics import METRICS
from compat.bench.sets import PUBLISHED, SETS
from compat.bench.spread import trimmed_mean
from compat.harness.kafka_jars import ROOT

SAMPLES = {
    "tiny_per_s": {
        "klamm": [75.0, 20.0, 900.0, 50.0, 55.0],
        "pure": [12.0],
        "before": [8.0],
        "kafka": [20.0, 20.0, 18.0, 20.0, 40.0],
    },
    "tiny_cpu_us": {"klamm": [15.0], "klamm-memory": [12.0], "kfake": [10.0], "floor": [10.0], "kafka": [60.0]},
    "txn_10_per_s": {"klamm": [900.0], "kafka": [600.0]},
    "no_rules_cpu_us": {"klamm": [20.0]},
    "other_rules_cpu_us": {"klamm": [30.0]},
    "cluster_first_cpu_ms": {"klamm": [120.0], "before": [200.0]},
}
RUN: dict[str, Any] = {
    "date": "2027-01-01", "commit": "c0ffee00", "kafka": "4.4.0", "is_published_set": True, "busy_cores": [0.0, 0.1],
    "machine": {"cores": 16, "python": "3.14.0", "system": "Linux"}, "rounds": 5, "minutes": 30, "sent": {},
    "native_modules": {"klamm": ["_native.so"]}, "cold": {}, "failed": {}, "samples": SAMPLES,
    "load_before": 0.1, "seconds": 0.4, "compiler_shares": {}, "rows": [], "is_short": False,
    "machine_speeds": dict.fromkeys(SAMPLES, 50.0), "version": "0.0.1",
}  # fmt: skip


def page_and_readme(**changes: Any) -> tuple[str, str]:
    files = page.files(json.loads(publishing.data_file(RUN | changes)))
    return files[page.DOCS / "benchmarks.md"], files[page.DOCS.parents[1] / "README.md"]


def test_each_goal_divides_by_its_own_side_and_is_missed_in_its_own_direction() -> None:
    assert list(goals.table("ratio", goals.GOALS, SAMPLES, {name: name for name in ("klamm", "pure", "absent")})) == [
        "| ratio | goal | klamm | pure |",
        "| --- | --- | --- | --- |",
        "| transactions per second, 10 partitions | ≥ 1.2 | 1.50 |  |",
        "| small requests per second, 32 connections | ≥ 2.5 | 2.54 (1.00 to 50.00) | **0.60** |",
        "| vs. kfake, in memory: CPU per small request | ≤ 0.8 | **1.20** |  |",
        "| vs. the floor (a minimal C server): CPU per small request | ≤ 2 | 1.50 |  |",
        "| vs. itself: CPU when another client has a quota and a fault rule | ≤ 1.1 | **1.50** |  |",
        "| vs. the checkout in `--before`: CPU for the first `Cluster()` | none; lower is better | 0.60 |  |",
    ]


def test_goals_and_stored_rows_name_known_metrics() -> None:
    named = {key for goal in (*goals.GOALS, *goals.GROWTH_GOALS) for key in (goal.metric, goal.base) if key}
    assert (named | set(page.stored()["samples"])) - {metric.key for metric in METRICS} == set()


def test_the_page_and_the_readme_come_from_the_same_run() -> None:
    text, readme = page_and_readme()
    row = "| transactions with 10 partitions | 900/s | 600/s |"
    assert "on 2027-01-01" in " ".join(text.split())
    assert f"{row} 1.5 times better |" in text and "| uncertain |" not in text
    assert f"| --- | --- | --- |\n{row}\n\n" in readme
    assert '"before"' not in publishing.data_file(RUN)


@pytest.mark.parametrize(
    "changes",
    [
        {"cold": {"txn_10_per_s": "was still compiling"}},
        {"samples": SAMPLES | {"txn_10_per_s": {"klamm": [900.0] * 5, "kafka": [600, 400, 500, 680, 690]}}},
    ],
)
def test_a_cold_or_noisy_reference_is_not_published(changes: dict[str, Any]) -> None:
    text, readme = page_and_readme(**changes)
    assert "| transactions with 10 partitions | 900/s | uncertain | uncertain |" in text and "900/s" not in readme
    assert "| small requests, 32 connections | 60 req/s | 20 req/s | 2.5 times better | 12 req/s |" in text


def test_the_page_says_how_much_the_speed_of_the_machine_varied() -> None:
    text, _ = page_and_readme(machine_speeds=RUN["machine_speeds"] | {"txn_10_per_s": 30.0})
    assert "speed varied by a factor of 1.7 " in text


def test_the_page_says_where_klamm_loses() -> None:
    samples = {
        "rebalance_p50_ms": {"klamm": [10.0], "pure": [40.0], "kafka": [5.0]},
        "fetch_mb_s": {"klamm": [90.0], "pure": [90.0], "kafka": [100.0]},
    }
    text, _ = page_and_readme(samples=SAMPLES | samples)
    losses = " ".join(text.partition("## Where klamm loses")[2].partition("## Method")[0].split())
    assert "benchmarks: - rebalance of 100 members: klamm is 2.0 times worse Without its" in losses
    assert "loses in 1 of the other rows. It is then up to 1.7 times worse (small requests, 32 connections)" in losses


@pytest.mark.parametrize("rounds", [[10, 40, 10], [10, 40, 9, 1, 11], [1] * 4 + [10] * 7 + [40] * 4])
def test_the_best_and_the_worst_rounds_do_not_count(rounds: list[float]) -> None:
    assert trimmed_mean(rounds) == 10


def test_a_slowdown_of_the_machine_between_two_turns_does_not_change_a_ratio() -> None:
    samples = {"tiny_per_s": {"klamm": [40.0, 40.0, 20.0, 20.0, 20.0], "kafka": [20.0, 20.0, 20.0, 10.0, 10.0]}}
    *_, row = goals.table("ratio", goals.GOALS, samples, {"klamm": "klamm"})
    assert "**2.00** (1.00 to 2.00)" in row


def test_more_rounds_make_up_for_a_wider_spread() -> None:
    def is_doubtful(rounds: int) -> bool:
        return bool(publishing.doubts(RUN | {"samples": {"tiny_per_s": {"kafka": [85, 115] * (rounds // 2)}}}))

    assert [is_doubtful(rounds) for rounds in (6, 12, 16, 18, 30)] == [True, True, True, False, False]


def test_only_native_code_is_compared_with_the_earlier_checkout() -> None:
    samples = {"cluster_first_cpu_ms": {"klamm": [120.0], "pure": [130.0], "before": [200.0]}}
    heading, *_ = goals.table("ratio", goals.GOALS, samples, {name: name for name in ("klamm", "pure", "before")})
    assert heading == "| ratio | goal | klamm |"


def test_one_slow_round_does_not_make_a_reference_noisy() -> None:
    assert publishing.doubts(RUN | {"samples": {"tiny_per_s": {"kafka": [100, 10, 105, 95, 110]}}}) == {}
    assert publishing.doubts(RUN | {"samples": {"tiny_per_s": {"kafka": [75, 100, 124]}}}) != {}


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"is_published_set": False}, "not made with --published"),
        ({"commit": "c0ffee00+"}, "not committed"),
        ({"busy_cores": [0.0, 0.9]}, "kept 0.9 cores busy"),
        ({"rounds": 2}, "fewer than 3 rounds"),
        ({"native_modules": {"klamm": []}}, "without its native code"),
        ({"failed": {"tiny pure": "gone"}}, "have failed: tiny pure"),
        ({"samples": SAMPLES | {"tls_tiny_per_s": {"kafka": [30.0]}}}, "faster with TLS than without"),
    ],
)
def test_a_doubtful_run_is_not_stored(
    changes: dict[str, Any],
    reason: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(page, "DOCS", tmp_path / "docs")
    (file := tmp_path / "run.json").write_text(json.dumps(RUN | changes))
    assert page.main(["--store", str(file)]) == 1 and reason in capsys.readouterr().err
    assert publishing.refusal(RUN) is None
    (disagreement,) = publishing.disagreements(RUN, RUN | changes)
    assert reason in disagreement


@pytest.mark.parametrize(("gain_with_tls", "is_refused"), [(-10, False), (1, False), (10, True)])
def test_kafka_is_faster_with_tls_only_if_the_rounds_show_it(gain_with_tls: int, is_refused: bool) -> None:
    plain = [92, 100, 108] * 4
    samples = {"tiny_per_s": {"kafka": plain}, "tls_tiny_per_s": {"kafka": [rate + gain_with_tls for rate in plain]}}
    assert (publishing.refusal(RUN | {"samples": samples}) is not None) == is_refused


def test_a_run_for_the_page_ends_with_the_reason_why_it_cannot_be_published() -> None:
    assert list(lines(RUN | {"rounds": 2}))[-1] == "The run cannot be published, because it has fewer than 3 rounds."
    assert "cannot be published" not in "".join([*lines(RUN), *lines(RUN | {"is_published_set": False})])


def test_a_cold_row_does_not_cost_the_whole_run() -> None:
    run = RUN | {"samples": SAMPLES | {"tls_tiny_per_s": {"kafka": [30.0]}}, "cold": {"tiny_per_s": "was compiling"}}
    assert publishing.refusal(run) is None


@pytest.mark.parametrize(
    ("changes", "status", "warning"),
    [
        ({"busy_cores": [0.9]}, 0, "other processes kept 0.9 cores busy"),
        ({"failed": {"tiny pure": "gone"}}, 1, "these benchmarks have failed: tiny pure"),
    ],
)
def test_measure_writes_a_doubtful_run_with_a_warning(
    changes: dict[str, Any], status: int, warning: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, path in ("DOCS", tmp_path), ("_LAST_RUN", tmp_path / "run.json"), ("_README", tmp_path / "README.md"):
        monkeypatch.setattr(page, name, path)
    monkeypatch.setattr("compat.bench.__main__.bench", lambda options: RUN | changes | {"rounds": options.rounds})
    assert page.main(["--measure", "table", "--rounds", "1"]) == status
    text = (tmp_path / "benchmarks.md").read_text(encoding="utf-8")
    assert f"Do not publish this run: {warning}." in text and "otherwise idle" not in text and "3 to 7 rounds" in text
    assert not (tmp_path / "README.md").exists()


def test_the_page_names_the_measured_version_instead_of_the_current_one() -> None:
    assert "klamm 0.0.7 (commit c0ffee00)" in page_and_readme(version="0.0.7")[0]


def test_the_committed_run_has_no_warning() -> None:
    assert page.stored().get("warning") is None


def test_stored_rows_name_a_part_that_describes_their_run() -> None:
    data = json.loads(publishing.data_file(RUN))
    parts = {row["metric"]: row["part"] for row in data["rows"]}
    assert (parts["tiny_per_s"], parts["txn_10_per_s"]) == ("table", "apps")
    assert {name: run["commit"] for name, run in data["parts"].items()} == {"table": "c0ffee00", "apps": "c0ffee00"}


def test_two_runs_agree_within_a_quarter() -> None:
    def disagreements(klamm: float, **changes: Any) -> list[str]:
        samples = SAMPLES | {"txn_10_per_s": {"klamm": [klamm], "kafka": [600.0]}}
        return publishing.disagreements(RUN, RUN | {"samples": samples} | changes)

    label = "transactions per second, 10 partitions (native): 1.50"
    assert disagreements(1100) == disagreements(750) == []
    assert disagreements(1200) == [f"{label} and 2.00"]
    assert disagreements(600) == [f"{label} and 1.00"]
    (cold,) = disagreements(901, cold={"txn_10_per_s": "cold"})
    assert cold == f"{label} and 1.50, but the second run was noisy or cold"
    assert disagreements(0, samples=SAMPLES | {"txn_10_per_s": {}}) == [f"{label}, and no result in the second run"]


def test_a_second_run_needs_no_earlier_checkout() -> None:
    samples = SAMPLES | {"cluster_first_cpu_ms": {"klamm": [121.0]}}
    assert publishing.disagreements(RUN, RUN | {"samples": samples}) == []


def test_the_stored_run_does_not_confirm_itself() -> None:
    run = RUN | {"samples": SAMPLES | {"txn_10_per_s": {"klamm": [900.123456], "kafka": [600.0]}}}
    (disagreement,) = publishing.disagreements(json.loads(publishing.data_file(run)), run)
    assert "it is the same run" in disagreement


def store_confirmed(second: dict[str, Any], directory: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[str, str]:
    readme = directory / "README.md"
    readme.write_bytes(page.DOCS.parents[1].joinpath("README.md").read_bytes())
    monkeypatch.setattr(page, "DOCS", directory)
    monkeypatch.setattr(page, "_README", readme)
    (directory / "1.json").write_text(json.dumps(RUN))
    (directory / "2.json").write_text(json.dumps(RUN | second))
    assert page.main(["--store", str(directory / "1.json"), "--confirm", str(directory / "2.json")]) == 0
    return (directory / "benchmarks.md").read_text(encoding="utf-8"), readme.read_text(encoding="utf-8")


def test_a_ratio_that_differs_in_the_second_run_is_not_published(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    samples = SAMPLES | {"txn_10_per_s": {"klamm": [600.0], "kafka": [600.0]}}
    text, readme = store_confirmed({"samples": samples}, tmp_path, monkeypatch)
    assert "| transactions with 10 partitions | uncertain | 600/s | uncertain |" in text and "600/s" not in readme
    assert "| 2.5 times better |" in text
    assert page.main(["--compare", str(tmp_path / "2.json")]) == 1


def test_a_ratio_that_agrees_with_a_noisy_second_run_is_uncertain(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    samples = SAMPLES | {
        "txn_10_per_s": {"klamm": [960.0] * 3, "kafka": [400.0, 600.0, 800.0]},
        "tiny_per_s": {"klamm": [50.0] * 3, "pure": [13.0] * 3, "kafka": [10.0, 20.0, 30.0]},
    }
    text, readme = store_confirmed({"samples": samples}, tmp_path, monkeypatch)
    assert "| transactions with 10 partitions | 900/s | 600/s | uncertain |" in text and "900/s" not in readme
    assert "also loses" not in text
    assert "transactions" not in (tmp_path / "benchmarks.svg").read_text(encoding="utf-8")


def test_a_noisy_baseline_of_a_scaling_factor_is_doubtful() -> None:
    times_ms = {100: [75.0, 100.0, 124.0], 1000: [900.0], 10000: [8100.0]}
    samples = {f"growth_classic_{size}_ms": {"klamm": rounds} for size, rounds in times_ms.items()}
    assert publishing.doubts(RUN | {"samples": samples}) == {
        ("growth_classic_100_ms", "klamm"): "varied by 49 % between its middle rounds"
    }


def test_a_stored_row_keeps_a_result_that_the_page_omits() -> None:
    data = json.loads(publishing.data_file(RUN | {"cold": {"txn_10_per_s": "was still compiling"}}))
    (row,) = (row for row in data["rows"] if "omitted" in row)
    assert (row["metric"], row["omitted"], row["kafka"]["median"]) == ("txn_10_per_s", ["kafka"], 600)


def test_the_chart_shows_how_many_times_better_the_ratios_of_the_table_are() -> None:
    samples = SAMPLES | {"start_group_s": {"klamm": [0.5], "kafka": [4.0]}}
    run = RUN | {"samples": samples, "machine_speeds": dict.fromkeys(samples, 50.0)}
    chart = page.files(json.loads(publishing.data_file(run)))[page.DOCS / "benchmarks.svg"]
    assert ">2.5 times better<" in chart and ">8.0 times better<" in chart


def test_a_ratio_that_the_second_run_confirms_is_published(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    samples = SAMPLES | {"txn_10_per_s": {"klamm": [1000.0], "kafka": [600.0]}}
    text, readme = store_confirmed({"samples": samples}, tmp_path, monkeypatch)
    assert "| 900/s | 600/s | 1.5 times better |" in text and "900/s" in readme


@pytest.mark.parametrize(
    ("second", "reason"),
    [
        ({}, "it is the same run"),
        ({"commit": "decaf000"}, "measured decaf000 instead of c0ffee00"),
        ({"samples": {}, "busy_cores": [0.9]}, "kept 0.9 cores busy"),
    ],
)
def test_an_unsuitable_second_run_is_refused(
    second: dict[str, Any],
    reason: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    with pytest.raises(SystemExit):
        store_confirmed(second, tmp_path, monkeypatch)
    assert reason in capsys.readouterr().err and not (tmp_path / "benchmarks.json").exists()


def test_another_checkout_is_measured_with_and_without_native_code(tmp_path: Path) -> None:
    (tmp_path / "klamm").mkdir()
    (tmp_path / "klamm/__main__.py").touch()
    options = parse(["--before", str(tmp_path)])
    assert {"before", "before-pure"} <= set(options.sides)
    found = {}
    for name in "klamm", "pure", "before", "before-pure":
        server = options.makers[name]()
        found[name] = server.tree == tmp_path.resolve(), server.environment.get("KLAMM_PURE_PYTHON")
        server.remove()
    assert found == {"klamm": (False, None), "pure": (False, "1"), "before": (True, None), "before-pure": (True, "1")}


@pytest.mark.parametrize(
    ("side", "is_built", "warns"), [("before", False, True), ("before", True, False), ("before-pure", False, False)]
)
def test_a_checkout_without_its_c_extension_gets_a_warning(
    tmp_path: Path, side: str, is_built: bool, warns: bool
) -> None:
    (tmp_path / "klamm").mkdir()
    for name, text in {"__init__": "", "__main__": "", "native": f"IS_ON = {is_built}"}.items():
        (tmp_path / f"klamm/{name}.py").write_text(text)
    warnings = "".join(native_warnings(parse(["--before", str(tmp_path), "--sides", side])))
    assert (f"{tmp_path} will be measured as pure Python" in warnings) is warns


def test_a_missing_dependency_is_named() -> None:
    without_site_packages = [sys.executable, "-S", "-m", "compat.bench", "--help"]
    done = subprocess.run(without_site_packages, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith("The benchmarks need the module ")


def test_the_readme_names_all_published_subjects() -> None:
    table = (ROOT / "compat/bench/README.md").read_text().partition("| Benchmarks | `--only` |")[2].partition("\n\n")[0]
    subjects = parse(["--only", ",".join(re.findall(r"`([\w-]+)`", table))]).subjects
    assert {each.name for each in subjects} == {each.name for each in PUBLISHED}


def test_the_default_is_the_whole_table() -> None:
    assert parse([]).subjects == list(SETS["table"])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--only tiny,tinny", "no subject is called 'tinny'; did you mean 'tiny'?"),
        ("--sides before", "the side before needs --before DIR"),
        ("--sides native", "no side is called 'native'; choose from klamm, pure"),
        ("--cluster --sides floor", "the side floor cannot be combined with --cluster"),
        ("--only replicated-tiny", "the subject replicated-tiny needs --cluster"),
        ("--cluster --only tiny", "the subject tiny cannot be combined with --cluster"),
        ("--only fetch --sides floor", "fetch cannot be measured with --sides floor"),
        ("--before docs", "docs is not a checkout of klamm"),
        ("--json missing/run.json", "the directory missing does not exist"),
        ("--published --short", "can only be combined with"),
        ("--published --rounds 2", "needs at least 3 rounds"),
        ("--rounds 0", "at least 1"),
    ],
)
def test_wrong_options_are_refused_before_the_run(
    arguments: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        parse(arguments.split())
    assert message in capsys.readouterr().err
