"""Creates the request policies that a node's configuration asks for."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.server.config.authorizer_settings import authorizer_settings
from klamm.server.network.policies import Policies

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.metadata.node_metadata import MetadataNode


def new_policies(static: Mapping[str, str], metadata: MetadataNode) -> Policies | None:
    """Return the policies for a node's unparsed static settings, or None if no authorizer is configured."""
    settings = authorizer_settings(static)
    if settings is None:
        return None
    from klamm.server.security.standard_authorizer import StandardAuthorizer

    authorizer = StandardAuthorizer(
        lambda: metadata.image.acls if metadata.is_caught_up else None,
        settings.super_users,
        allows_without_rules=settings.allows_without_rules,
    )
    return Policies(authorizer)
