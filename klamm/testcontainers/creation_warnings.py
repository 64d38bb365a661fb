"""The warnings in the response to a container's creation. It is the only response whose warnings Compose shows."""

from __future__ import annotations

from klamm.testcontainers import unusable_addresses, unused_fields
from klamm.testcontainers.container import Container
from klamm.testcontainers.inventory import Inventory


def warn(inventory: Inventory, container: Container, platform: str) -> list[str]:
    """Return the warnings about a new container, and print and log those that may change a test's result."""
    major = list(unusable_addresses.warnings_about(container))
    minor: list[str] = []
    options = unused_fields.of_container(container.spec.given)
    if platform:
        options.append("platform")
    for name in options:
        texts = minor if name in unused_fields.MINOR else major
        texts.append(f"the option {name} has no effect")
    for text in major:
        container.warn(text)
    # These have been printed when the network or the volume was created.
    earlier = [inventory.warnings.get(f"/networks/{name}") for name in container.networks]
    earlier += [inventory.warnings.get(f"/volumes/{name}") for name in container.volumes]
    return [*major, *filter(None, earlier), *minor]
