"""Cases for ApiVersions: advertised versions and client software names. `odd_frames.py` covers an unknown version."""

from __future__ import annotations

from compat.kit.differential.cases import case
from compat.kit.differential.run import Run
from klamm.kproto.messages.api_versions import ApiVersionsRequest

_NAMES = (("", "1"), ("a", ""), ("a b", "1"), ("-a", "1"), ("a-", "1"), ("a.b-c", "1.2-x"), ("é", "1"),
          ("a" * 300, "1"), ("a", "1_0"))  # fmt: skip


@case
def advertised(run: Run) -> None:
    for version in run.versions(ApiVersionsRequest):
        run.ask(ApiVersionsRequest, version, client_software_name="compat", client_software_version="1.0")


@case
def software_names(run: Run) -> None:
    for version in run.versions(ApiVersionsRequest, low=3):
        for name, number in _NAMES:
            values = {"client_software_name": name, "client_software_version": number}
            run.ask(ApiVersionsRequest, version, f"{name[:9]!r} {number!r}", **values)
