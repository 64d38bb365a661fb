"""The authorized-operations bit masks (KIP-430) that allow everything for each resource type.

Handlers report these, and the authorizer, if there is one, clears the denied bits. Bit n stands for the operation with
code n.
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
