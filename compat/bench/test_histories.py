"""The check after a restart waits for a group's offsets."""

import pytest

from compat.bench import histories
from compat.harness.connection import Connection
from compat.harness.targets import KlammTarget
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse


def test_a_coordinator_that_first_reports_no_offsets_is_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    empty_responses = [OffsetFetchResponse(topics=[], error_code=0)] * 2
    ask = Connection.ask

    def ask_like_a_restarted_kafka(connection, request_class, version, **values):
        if request_class is OffsetFetchRequest and empty_responses:
            return empty_responses.pop()
        return ask(connection, request_class, version, **values)

    with KlammTarget() as target:
        histories.prepare(target.bootstrap)
        monkeypatch.setattr(Connection, "ask", ask_like_a_restarted_kafka)
        histories.use(target.bootstrap)
    assert not empty_responses
