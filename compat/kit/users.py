"""Defines users for brokers with an authorizer. Each user is allowed one operation on one resource type."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget, ProcessTarget

TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID = 2, 3, 4, 5
ALL: Final = 2
_NAMES: Final = {2: "all", 3: "read", 4: "write", 5: "create", 6: "delete", 7: "alter", 8: "describe",
                 9: "cluster-action", 10: "describe-configs", 11: "alter-configs", 12: "idempotent-write"}  # fmt: skip
_OPERATIONS: Final = {
    TOPIC: (2, 3, 4, 5, 6, 7, 8, 10, 11),
    GROUP: (2, 3, 6, 8, 10, 11),
    CLUSTER: (2, 5, 7, 8, 9, 10, 11, 12),
    TRANSACTIONAL_ID: (2, 4, 8),
}


class Right(NamedTuple):
    resource_type: int
    operation: int


USERS: Final[Mapping[str, Right | None]] = {
    "nobody": None,
    **{
        f"{kind}-{_NAMES[operation]}": Right(resource_type, operation)
        for resource_type, kind in ((TOPIC, "topic"), (GROUP, "group"), (CLUSTER, "cluster"), (TRANSACTIONAL_ID, "txn"))
        for operation in _OPERATIONS[resource_type]
    },
}
"""Maps each test user to the one operation that it is allowed, or to None. Each password equals the user name."""
LISTENER: Final = "USERS"
_PASSWORDS: Final = " ".join(f'user_{name}="{name}"' for name in USERS)
SETTINGS: Final[Mapping[str, str]] = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "delegation.token.secret.key": "for tests",
    "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,{LISTENER}:SASL_PLAINTEXT",
    f"listener.name.{LISTENER.lower()}.sasl.enabled.mechanisms": "PLAIN",
    f"listener.name.{LISTENER.lower()}.plain.sasl.jaas.config": (
        f"org.apache.kafka.common.security.plain.PlainLoginModule required {_PASSWORDS};"
    ),
}


def open_listener(target: ProcessTarget) -> None:
    """Add a SASL listener through which the test users can log in. Call this before the broker starts."""
    assert isinstance(target, KafkaTarget | KlammTarget)
    settings = target.properties if isinstance(target, KafkaTarget) else target.overrides
    target.users_port = free_port()
    settings["listeners"] += f",{LISTENER}://127.0.0.1:{target.users_port}"
