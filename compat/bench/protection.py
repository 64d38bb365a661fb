"""Sets up brokers with TLS or ACLs, so that the usual benchmarks can measure the cost of these."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType

from compat.bench.side import Side
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget, ProcessTarget
from klamm.presets.certificates import certificates

TLS, ACLS = "tls", "acls"
KINDS: Final = (TLS, ACLS)
_OTHER_ACLS: Final = 1000
_AUTHORIZER: Final[Mapping[str, str]] = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


def protect(target: ProcessTarget, kind: str) -> int | None:
    """Change the settings of a broker that has not started. Returns the port of its TLS listener."""
    assert isinstance(target, KafkaTarget | KlammTarget)
    settings = target.properties if isinstance(target, KafkaTarget) else target.overrides
    if kind == ACLS:
        settings |= _AUTHORIZER
        return None
    port = free_port()
    files = certificates(Path(target.directory) / "certificates", "127.0.0.1", "bench")
    plain = settings.get("listeners", f"PLAINTEXT://{target.bootstrap}")
    settings |= {
        "listeners": f"{plain},SSL://127.0.0.1:{port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(files.server),
    }
    return port


def add_acls(side: Side) -> None:
    """One for all topics of the benchmarks, and many for others."""

    def allowed(name: str, pattern: ResourcePatternType) -> AclBinding:
        return AclBinding(
            ResourceType.TOPIC, name, pattern, "User:ANONYMOUS", "*", AclOperation.ALL, AclPermissionType.ALLOW
        )

    others = [allowed(f"other-{n}", ResourcePatternType.LITERAL) for n in range(_OTHER_ACLS)]
    for done in side.admin.create_acls([allowed("bench-", ResourcePatternType.PREFIXED), *others]).values():
        done.result(60)
