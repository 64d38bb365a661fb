"""Cases for the controller mutation quota: new request versions get an error, and old versions are throttled."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.run import Peer, Run
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.create_partitions import CreatePartitionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.proxy.normalize import Json


def _codes(response: Any) -> Json:
    """Return the response's error codes, whether each has a message, and whether the client is throttled.

    The errors are sorted and have no topic names, because it is unpredictable which topics Kafka rejects.
    """
    rows = next(getattr(response, name) for name in ("topics", "responses", "results") if hasattr(response, name))
    return [sorted([row.error_code, bool(row.error_message)] for row in rows), response.throttle_time_ms > 0]


def _limited(run: Run, name: str) -> Peer:
    """Return a client whose quota allows a burst of 11 partitions, and then one per second."""
    entity = [{"entity_type": "client-id", "entity_name": name}]
    ops = [{"key": "controller_mutation_rate", "value": 1.0, "remove": False}]
    run.quiet(AlterClientQuotasRequest, 1, entries=[{"entity": entity, "ops": ops}], validate_only=False)
    run.settle()
    return run.peer(name)


def _new(name: str, partitions: int = 10) -> dict[str, Any]:
    return {"name": name, "num_partitions": partitions, "replication_factor": 1, "assignments": [], "configs": []}


@case
def topics(run: Run) -> None:
    for version in run.versions(CreateTopicsRequest, low=4):
        peer = _limited(run, f"mutation-topics-{version}")
        names = [run.new_name() for _ in range(4)]
        rows = [_new(name) for name in names]
        note = "four with 10 partitions"
        peer.ask(CreateTopicsRequest, version, note, _codes, topics=rows, timeout_ms=20_000, validate_only=False)
        peer.close()  # Kafka stops reading from a throttled connection for a while


@case
def existing_and_invalid(run: Run) -> None:
    peer, known = _limited(run, "mutation-known"), run.topic()
    rows = [_new(known.name, 100), _new("not/valid", 1), _new(run.new_name(), 20), _new(known.name + "-more", 1)]
    peer.ask(CreateTopicsRequest, 7, "four", _codes, topics=rows, timeout_ms=20_000, validate_only=False)


@case
def partitions(run: Run) -> None:
    for version in run.versions(CreatePartitionsRequest):
        peer = _limited(run, f"mutation-partitions-{version}")
        rows = [{"name": run.topic().name, "count": 11, "assignments": None} for _ in range(3)]
        rows.append({"name": "missing", "count": 5, "assignments": None})
        note = "10 more for three"
        peer.ask(CreatePartitionsRequest, version, note, _codes, topics=rows, timeout_ms=20_000, validate_only=False)
        peer.close()


@case
def deletions(run: Run) -> None:
    for version in run.versions(DeleteTopicsRequest, low=4):
        peer = _limited(run, f"mutation-deletions-{version}")
        names = [run.topic(10).name for _ in range(3)]
        values = {"topics": [{"name": name} for name in names], "topic_names": names, "timeout_ms": 20_000}
        # Sort the error codes, because which topic Kafka rejects is unpredictable.
        peer.ask(
            DeleteTopicsRequest, version, "three", lambda r: sorted(row.error_code for row in r.responses), **values
        )
        peer.close()
