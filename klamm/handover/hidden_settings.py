"""Brokers list their secrets and the settings of their authorizer without the values. These come from the user."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from klamm.client.cluster import ClusterState
from klamm.handover.wishes import Design, Wishes


def hidden_values(
    names: Sequence[str], shown: Mapping[str, str], state: ClusterState, wishes: Wishes, design: Design
) -> dict[str, str]:
    """The values of the hidden settings `names`. A missing one is an obstacle. `shown`: the broker's other settings."""
    known = {**wishes.old_settings, **wishes.overrides}
    if missing := [name for name in names if name not in known]:
        design.refuse(
            f"brokers do not show the value of {', '.join(missing)}: name the file of an old node with --old-config, "
            "or use --override KEY=VALUE"
        )
    return {name: known[name] for name in names if name in known}
