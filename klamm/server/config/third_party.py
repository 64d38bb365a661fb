"""Setting names that Kafka does not define but that are common in real configurations.

They are accepted with a warning. The parameters of config providers (`config.providers.*`) cause no warning, because
`klamm start` uses them. All other unknown names are rejected (klamm/server/README.md).
"""

from __future__ import annotations

from typing import Final

from klamm.server.config.definitions import BROKER_QUOTA, definitions, listener_base_name

# Settings of Kafka's own plugins, StandardAuthorizer and JmxReporter, and an option of the JVM.
PLUGIN_KEYS: Final = {
    "java.security.auth.login.config": "",
    "super.users": "",
    "allow.everyone.if.no.acl.found": "",
    "metrics.jmx.include": "",
    "metrics.jmx.exclude": "",
}

# Settings of third-party plugins and servers.
THIRD_PARTY_PREFIXES: Final = (
    "client.quota.callback.",
    "confluent.",
    "cruise.control.",
    "metrics.context.",
    "oauth.",
    "opa.",
    "rlmm.config.",
    "rsm.config.",
    "strimzi.",
)

# Settings of Kafka 3 and earlier. Kafka 4 ignores them as well.
REMOVED_KEYS: Final = frozenset(
    {
        "advertised.host.name",
        "advertised.port",
        "auto.include.jmx.reporter",
        "broker.id.generation.enable",
        "control.plane.listener.name",
        "controlled.shutdown.max.retries",
        "controlled.shutdown.retry.backoff.ms",
        "delegation.token.master.key",
        "enable.zookeeper.migration",
        "group.coordinator.new.enable",
        "host.name",
        "inter.broker.protocol.version",
        "log.message.downconversion.enable",
        "log.message.format.version",
        "log.message.timestamp.difference.max.ms",
        "migration.metadata.min.batch.size",
        "offsets.commit.required.acks",
        "password.encoder.cipher.algorithm",
        "password.encoder.iterations",
        "password.encoder.key.length",
        "password.encoder.keyfactory.algorithm",
        "password.encoder.old.secret",
        "password.encoder.secret",
        "port",
        "quota.consumer.default",
        "quota.producer.default",
        "reserved.broker.max.id",
    }
)
REMOVED_PREFIXES: Final = ("zookeeper.",)


def warning_for(name: str) -> str | None:
    """Return the warning to log for a name that is not one of Kafka's static broker settings.

    Returns "" if the setting is accepted silently, and None if it must be rejected.
    """
    if name.startswith("config.providers."):
        return ""
    if name in PLUGIN_KEYS:
        return PLUGIN_KEYS[name]
    if name in definitions(BROKER_QUOTA):
        return "can only be set dynamically"
    if name == "zookeeper.connect":
        return (
            "was removed from Kafka and has no effect: brokers that share a ZooKeeper are separate clusters, unless "
            "you set process.roles and controller.quorum.voters"
        )
    if name in REMOVED_KEYS or name.startswith(REMOVED_PREFIXES):
        return "was removed from Kafka and has no effect"
    if listener_base_name(name) is not None or name.startswith(THIRD_PARTY_PREFIXES):
        return "is not a setting of Kafka and has no effect"
    return None
