"""Clients that keep running across a restart go on working, as docs/reference/restarts.md says."""

import pytest

from compat.clients.scenario import DEFAULTS_VARIABLE
from compat.features.restarts.applications import LOSES, OK, REPEATS, SKIPS
from compat.features.restarts.servers import RESTARTS
from compat.features.restarts.trial import Outcome, Trial, run

NEEDS_ALL = pytest.mark.needs("java", "javac", "mvn", "go", "node", "npm")
SOAK = pytest.mark.soak("about a minute for each restart, with every client library")
RACES = {"group": REPEATS, "kip-848": REPEATS, "assign": SKIPS}
"""What a consumer may do if the new log has passed its old position before it reconnects."""


def cannot_recover(outcome: Outcome) -> bool:
    """Return whether the troubleshooting guide says that this client must restart when its cluster has been emptied."""
    return outcome.library == "franz-go" or outcome.role == "transactions"


def test_librdkafka_continues_beside_new_producers():
    outcomes = run(Trial("memory-new-producers", libraries=["librdkafka"], roles=["producer", "kip-848"]))
    verdicts = {outcome.role: outcome.verdict for outcome in outcomes}
    assert verdicts["producer"] == OK
    assert verdicts["kip-848"] in (OK, REPEATS)


@SOAK
@NEEDS_ALL
@pytest.mark.parametrize("name", RESTARTS)
def test_every_client_continues(name, monkeypatch):
    monkeypatch.setenv(DEFAULTS_VARIABLE, "1")
    failed = [outcome for outcome in run(Trial(name)) if outcome.verdict != OK]
    if not RESTARTS[name].keeps_data:
        failed = [each for each in failed if not cannot_recover(each) and each.verdict != RACES.get(each.role)]
    elif RESTARTS[name].brokers > 1:  # the leaders may have changed
        failed = [each for each in failed if each.library != "kafkajs" or each.verdict not in (LOSES, REPEATS)]
    assert not failed


@SOAK
@NEEDS_ALL
def test_the_other_clients_do_not_recover_on_an_emptied_kafka_either(monkeypatch):
    monkeypatch.setenv(DEFAULTS_VARIABLE, "1")
    verdicts = [outcome.verdict for outcome in run(Trial("memory-kill", is_kafka=True)) if cannot_recover(outcome)]
    assert verdicts and OK not in verdicts
