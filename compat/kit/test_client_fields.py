"""The kit's ordinary requests are like those of real clients, and a finding concerns the clients that send them."""

import json
import re

import pytest

from compat.harness.bounded_wire import BoundedWire
from compat.kit import baseline
from compat.kit.client_fields import filled_fields, recorded_fields
from compat.kit.differential import recording
from compat.kit.differential.cases import all_cases
from compat.kit.differential.recorded import RecordedKafka
from compat.kit.differential.run import Run
from compat.kit.findings.ordinary import FIELDS_OF_STEPS, NOTES, is_ordinary
from compat.kit.guard.rules import structs
from klamm.cli.main import main
from klamm.testing import Cluster

WAITING = ("everyday.share_group", "everyday.long_poll")
"""Cases that wait for timers. The other cases fill all recorded fields without them."""


@pytest.fixture(scope="module")
def ordinary_requests():
    """Return the requests whose failure is serious. In the everyday cases, those include the unrecorded ones."""
    requests = []
    answered = []
    note_response = Run.note_response

    def note(run, sent, response):
        answered.append(sent)
        note_response(run, sent, response)

    with pytest.MonkeyPatch.context() as patch, recording.brokers("klamm") as klamm:
        patch.setattr(Run, "note_response", note)
        for case in all_cases():
            if case in NOTES:
                steps = recording.replay(klamm, case).left
                requests += [step.sent for step in steps if step.sent and is_ordinary(case, step.request)]
            elif case.startswith("everyday.") and case not in WAITING:
                klamm.for_case(case)
                answered.clear()
                recording.replay(klamm, case)
                requests += answered
    return requests


@pytest.mark.soak("replays all ordinary cases")
def test_the_kit_fills_each_field_in_each_version_in_which_a_client_does(ordinary_requests):
    filled = {
        (field, sent.version) for sent in ordinary_requests for field in filled_fields(sent.request, sent.version)
    }
    needed = {
        (field, version)
        for field, by_client in recorded_fields().items()
        for versions in by_client.values()
        for version in versions
    }
    assert ("ApiVersions.cluster_id", 5) in needed
    assert sorted(needed - filled) == []


@pytest.mark.soak("replays all ordinary cases")
def test_no_ordinary_fetch_has_a_tiny_limit(ordinary_requests):
    rows = [row for sent in ordinary_requests if sent.api == "Fetch" for row in structs(sent.request)]
    assert min(row.partition_max_bytes for row in rows if hasattr(row, "partition_max_bytes")) >= 1000


@pytest.mark.parametrize("case", FIELDS_OF_STEPS)
def test_the_listed_steps_and_fields_exist(case):
    steps, _ = RecordedKafka().steps(case, is_guarded=True)
    for notes, field in FIELDS_OF_STEPS[case].items():
        assert field in recorded_fields()
        assert any(re.fullmatch(notes, step.request) for step in steps), notes


@pytest.mark.parametrize("newest", [3, 5])
@pytest.mark.parametrize("case", ["everyday.later_connection", "api_versions.expected_broker"])
def test_a_server_that_refuses_later_connections_breaks_the_clients_that_name_it(tmp_path, monkeypatch, newest, case):
    ask = BoundedWire.ask_api_versions

    def close_at_a_cluster_id(wire, request, version):
        if request.cluster_id:
            raise ConnectionResetError
        return ask(wire, request, version)

    def run():
        path = tmp_path / "report.json"
        servers = ["--bootstrap", cluster.bootstrap_servers, "--against", "recorded"]
        main(["compat", "run", *servers, "--only", case, "--json", str(path)])
        return json.loads(path.read_text())

    with Cluster(config={"klamm.api.versions": f"ApiVersions={newest}"}) as cluster:
        correct = run()
        monkeypatch.setattr(BoundedWire, "ask_api_versions", close_at_a_cluster_id)
        report = run()
    assert (correct["equal"], correct["causes"]) == (correct["answers"], [])
    assert correct["answers"] > 0
    broken = {row["client"] for row in report["clients"] if row["uses"]["produce"]["verdict"] == "broken"}
    assert broken == {"java", "franz-go"}
    assert baseline.compared(correct, report)["worse"]
