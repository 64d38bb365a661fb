"""What `Cluster(secure=...)` adds to its nodes: a listener that asks for TLS or a password, users and certificates.

The nodes and the cluster's own requests use a second listener, which serves only them.
"""

from __future__ import annotations

import shutil
import tempfile
import weakref
from pathlib import Path
from typing import TYPE_CHECKING, Final

from klamm.presets.preset import Preset, beside, parse_kinds, preset

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.presets.token_issuer import TokenIssuer
    from klamm.server.config.local_cluster import LocalNode
    from klamm.server.node import Node

_HOST: Final = "127.0.0.1"


class Security:
    """For one cluster. `close` deletes the certificates."""

    def __init__(self, kinds: str) -> None:
        """`kinds`: those of `klamm start --secure`. Raises ConfigError."""
        self._kinds = parse_kinds(kinds)
        self._folder = Path(tempfile.mkdtemp(prefix="klamm-secure-"))
        # A cluster that never starts is not stopped either.
        weakref.finalize(self, shutil.rmtree, self._folder, ignore_errors=True)
        self.preset = self._preset(0)
        self._issuer: TokenIssuer | None = None

    def _preset(self, port: int) -> Preset:
        return preset(self._kinds, self._folder, _HOST, port)

    def settings(self, port: int, node: LocalNode, secret: str, own: Mapping[str, str]) -> dict[str, str]:
        """Those of a node, with the user's `own`. `port`: for clients; `node` has the ports for the cluster itself."""
        chosen = self._preset(port)
        settings = {**chosen.settings, **own}
        return settings | beside(chosen, node, secret, settings)

    async def start(self, node: Node, data_dir: str | None) -> None:
        """Create the users on a node that runs. Raises KafkaError."""
        from klamm.presets.users import create_users, start_issuer

        if self.preset.mechanism == "OAUTHBEARER":
            self._issuer = await start_issuer(self._folder)
            self.preset = self.preset._replace(token_url=self._issuer.url)
        if self.preset.scram_users:
            await create_users(node.broker, data_dir)

    async def stop(self) -> None:
        """The nodes have stopped."""
        if self._issuer is not None:
            await self._issuer.close()
            self._issuer = None

    def close(self) -> None:
        shutil.rmtree(self._folder, ignore_errors=True)
