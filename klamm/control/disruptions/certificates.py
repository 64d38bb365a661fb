"""The `rotate_certificates` control: the brokers present another certificate of the secure preset's CA.

The new certificate is only in memory. So the control port, which reads the preset's file, stays reachable while the
brokers' certificate is expired, and so does the next cluster that uses the folder.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from klamm.control.errors import CONFLICT, ControlError
from klamm.control.scopes import Lifetime

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.node_context import NodeContext


class Rotations:
    """`valid` has the key stores that the brokers present when an expiry ends. At first, these are their files."""

    def __init__(self) -> None:
        self.valid: Mapping[str, str] = {}
        self.expiry: Lifetime | None = None
        """Set while the brokers present an expired certificate."""


async def rotate_certificates(call: ControlCall, *, expired: bool) -> results.Certificate:
    cluster = call.cluster
    if (files := cluster.plans().certificate_files) is None:
        raise ControlError(CONFLICT, 'the cluster has no certificates of klamm: start it with secure="tls"')
    if cluster.available_brokers:
        await call.retry(call.require_all_brokers)
    for paths in await cluster.run_even_if_paused(_key_store_paths):
        if str(files.server) not in paths:
            raise ControlError(CONFLICT, f"a broker's settings replace the preset's key store, {files.server}")
    from klamm.presets.certificates import rotated_certificate

    try:
        issued = rotated_certificate(files, is_expired=expired)
    except ValueError as error:
        raise ControlError(CONFLICT, str(error)) from None
    key_stores = {str(files.server): issued.pem}
    rotations = cluster.singleton(Rotations)
    rotations.expiry = Lifetime(call.scope, cluster.clock.time_ms()) if expired else None
    if not expired:
        rotations.valid = key_stores
    await _present(cluster, key_stores)
    return {"serial_number": f"{issued.serial_number:X}", "not_after": issued.not_after.isoformat()}


async def end_expiry(cluster: ControlledCluster) -> None:
    """Present the last valid certificate again."""
    rotations = cluster.singleton(Rotations)
    rotations.expiry = None
    await _present(cluster, rotations.valid)


async def _present(cluster: ControlledCluster, key_stores: Mapping[str, str]) -> None:
    cluster.plans().replace_key_stores(key_stores)  # a restarted broker accepts connections before controls reach it
    await cluster.repeat("key stores", _replace_key_stores, key_stores)


# -- inside a broker --


def _key_store_paths(context: NodeContext) -> list[str | None]:
    guards = context.broker.listeners.guards.values()
    return [guard.tls.key_store_path for guard in guards if guard is not None and guard.tls is not None]


def _replace_key_stores(context: NodeContext, key_stores: Mapping[str, str]) -> None:
    context.broker.replaced_key_stores = key_stores
