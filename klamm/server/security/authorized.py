"""The authorized-operations bit masks (KIP-430) with all operations allowed, one for each resource type.

Handlers put these masks in their responses. If there is an authorizer, it then clears the bits of denied operations.
Bit n stands for the operation with code n.
"""

from __future__ import annotations

from typing import Final

from klamm.server.security.permissions import Operation


def _bits(*operations: Operation) -> int:
    return sum(1 << operation for operation in operations)


_RESOURCE: Final = _bits(Operation.DELETE, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS)
TOPIC: Final = _RESOURCE | _bits(Operation.READ, Operation.WRITE, Operation.CREATE, Operation.ALTER)
GROUP: Final = _RESOURCE | _bits(Operation.READ)
CLUSTER: Final = _bits(
    Operation.CREATE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.CLUSTER_ACTION,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
    Operation.IDEMPOTENT_WRITE,
)
