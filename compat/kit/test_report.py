"""A real report has the keys and types that `report.py` declares."""

import json
from typing import Any, NotRequired, get_args, get_origin, get_type_hints, is_typeddict

from compat.kit.report import Report
from klamm.cli.main import main
from klamm.testing import Cluster


def violations(value, declared, path="report"):
    origin, arguments = get_origin(declared), get_args(declared)
    if declared is Any:
        return
    if origin is NotRequired:
        yield from violations(value, arguments[0], path)
    elif is_typeddict(declared):
        fields = get_type_hints(declared, include_extras=True)
        required = {key for key in declared.__required_keys__ if get_origin(fields[key]) is not NotRequired}
        yield from (f"{path}.{key} is missing" for key in required - value.keys())
        yield from (f"{path}.{key} is not declared" for key in value.keys() - fields.keys())
        for key in value.keys() & fields.keys():
            yield from violations(value[key], fields[key], f"{path}.{key}")
    elif type(value) is not (origin or declared):
        yield f"{path} is {value!r}"
    elif origin:
        for item in value.values() if origin is dict else value:
            yield from violations(item, arguments[-1], f"{path}[]")


def test_a_report_has_only_declared_keys_and_all_required_ones(tmp_path, monkeypatch):
    monkeypatch.setattr("compat.kit.command.interrupt_on_signals", lambda: None)
    first, second = tmp_path / "first.json", tmp_path / "second.json"
    with Cluster() as cluster:
        run = ["compat", "run", "--bootstrap", cluster.bootstrap_servers, "--against=recorded", "--only=topics.create"]
        main([*run, f"--json={first}"])
        cluster.fault("error", api="Produce", error="INVALID_RECORD", times=1000)
        others = ["--only=produce.success", "--only=load.leader_epochs", "--only=spark"]
        main([*run, *others, f"--baseline={first}", f"--json={second}"])
    report = json.loads(second.read_text())
    assert all(report[key] for key in ("causes", "clients", "suites", "workload", "baseline"))
    assert list(violations(report, Report)) == []
    report["by_case"][0]["name"] = report["by_case"][0].pop("case")
    assert set(violations(report, Report)) == {
        "report.by_case[].case is missing",
        "report.by_case[].name is not declared",
    }
