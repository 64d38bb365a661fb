"""Cases for ApiVersions: advertised versions, client software names, and the broker that a client expects."""

from __future__ import annotations

from typing import Any

from compat.harness.access import connect
from compat.harness.bounded_wire import InvalidResponse
from compat.kit.differential.cases import case
from compat.kit.differential.run import NotServed, Run
from compat.kit.differential.step import Sent, failure_of
from compat.kit.guard.client import UnsuitableServer
from klamm.kproto import errors
from klamm.kproto.apis import API_VERSIONS, APIS
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.metadata import MetadataRequest

_NAMES = (("", "1"), ("a", ""), ("a b", "1"), ("-a", "1"), ("a-", "1"), ("a.b-c", "1.2-x"), ("é", "1"),
          ("a" * 300, "1"), ("a", "1_0"))  # fmt: skip


@case
def advertised(run: Run) -> None:
    for version in run.versions(ApiVersionsRequest):
        run.ask(ApiVersionsRequest, version, client_software_name="compat", client_software_version="1.0")


@case
def consistent(run: Run) -> None:
    """Check that every version of ApiVersions returns the same version ranges, whatever those ranges are."""

    def ranges(answer: Any) -> set[tuple[int, int, int]]:
        return {(row.api_key, row.min_version, row.max_version) for row in answer.api_keys}

    def show(answer: Any) -> dict[str, Any]:
        return {
            "errorCode": answer.error_code,
            "differFromVersion0": sorted({row[0] for row in ranges(answer) ^ first}),
        }

    first = ranges(run.quiet(ApiVersionsRequest, 0))
    for version in run.versions(ApiVersionsRequest, low=1):
        run.ask(
            ApiVersionsRequest,
            version,
            "the list",
            show=show,
            client_software_name="compat",
            client_software_version="1",
        )


@case
def too_new(run: Run) -> None:
    """Open a connection with the newest ApiVersions version, as clients do, and another with a future version.

    A server that lacks the version must reject it with a v0 response (KIP-511).
    """
    request = ApiVersionsRequest(client_software_name="compat", client_software_version="1.0")
    for note, version in (("the newest version that clients send", APIS[API_VERSIONS].high), ("a future version", 99)):
        with connect(run.target.bootstrap, run.plan.timeout_s, "compat", run.access) as wire:
            try:
                code = wire.ask_api_versions(request, version).error_code
                is_refusal = code == errors.UNSUPPORTED_VERSION
                outcome = {"errorCode": errors.NONE if is_refusal and version != 99 else code}
            except (OSError, InvalidResponse) as error:
                run.record("ApiVersions", 0, note, failure_of(error), getattr(error, "detail", ""))
                continue
        run.record("ApiVersions", 0, note, outcome)


@case
def software_names(run: Run) -> None:
    for version in run.versions(ApiVersionsRequest, low=3):
        for name, number in _NAMES:
            values = {"client_software_name": name, "client_software_version": number}
            run.ask(ApiVersionsRequest, version, f"{name[:9]!r} {number!r}", **values)


@case
def expected_broker(run: Run) -> None:
    """Name the cluster and the node that the client expects, rightly and wrongly (KIP-1242)."""
    cluster_id, node_id = open_later_connection(run), run.target.node_id
    software = {"client_software_name": "compat", "client_software_version": "1.0"}
    for version in run.versions(ApiVersionsRequest, low=5):
        for note, expected in (
            ("another cluster", {"cluster_id": "another", "node_id": node_id}),
            ("another node", {"cluster_id": cluster_id, "node_id": node_id + 1000}),
            ("only the cluster id", {"cluster_id": cluster_id}),
            ("only the node id", {"node_id": node_id}),
        ):
            run.ask(ApiVersionsRequest, version, note, **software, **expected)


def open_later_connection(run: Run) -> str:
    """Open a connection with ApiVersions v5 and the ids from Metadata, record the outcome, and return the cluster id.

    A client cannot know that connection's versions yet, so a server without v5 gets this request too.
    """
    node_id = run.target.node_id
    cluster_id: str | None = run.quiet(MetadataRequest, 4, topics=[], allow_auto_topic_creation=False).cluster_id
    if not cluster_id:
        raise NotServed("the server has no cluster id")
    address = run.target.bootstrap
    if run.server and run.server.brokers:
        if node_id not in run.server.reachable():
            raise UnsuitableServer(f"broker {node_id} cannot be reached at its advertised address")
        address = run.server.address(node_id)
    request = ApiVersionsRequest(
        client_software_name="compat", client_software_version="1.0", cluster_id=cluster_id, node_id=node_id
    )
    note = "with the cluster id and node id from Metadata"
    run.note_response(Sent("ApiVersions", 5, request, frozenset()), None)
    try:
        with connect(address, run.plan.timeout_s, "compat", run.access) as wire, run.turn("ApiVersions", 5):
            code = wire.ask_api_versions(request, 5).error_code
    except (OSError, InvalidResponse) as error:
        run.record("ApiVersions", 5, note, failure_of(error), getattr(error, "detail", ""))
    else:
        falls_back = code == errors.UNSUPPORTED_VERSION
        run.record("ApiVersions", 5, note, {"errorCode": errors.NONE if falls_back else code})
    return cluster_id
