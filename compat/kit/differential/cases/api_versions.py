"""Cases for ApiVersions: advertised versions and client software names."""

from __future__ import annotations

from typing import Any

from compat.harness.access import connect
from compat.harness.bounded_wire import InvalidResponse
from compat.kit.differential.cases import case
from compat.kit.differential.run import Run
from compat.kit.differential.step import failure_of
from klamm.kproto import errors
from klamm.kproto.apis import API_VERSIONS, APIS
from klamm.kproto.messages.api_versions import ApiVersionsRequest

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
