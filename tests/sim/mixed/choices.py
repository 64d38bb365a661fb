"""What a seed enables: the nodes, their settings, the operations and the faults.

Each seed has only some of each, because rare combinations then get many attempts ("swarm testing").
"""

import random

from tests.sim.machines.cluster import BROKER, CONTROLLER
from tests.sim.world import LAYOUTS, SNAPSHOTS

SASL_PORT = 9094
USER, PASSWORD = "admin", "simulated"
RESTRICTED_USERS = ("alice", "bob")
"""The users that may do only what the ACLs allow."""
_ACCOUNTS = " ".join(f'user_{name}="{PASSWORD}"' for name in (USER, *RESTRICTED_USERS))

TOPIC_SETTINGS = {
    "cleanup.policy": ("delete", "compact", "compact,delete", "compact,delete"),
    "internal.segment.bytes": (None, "1500", "4000"),
    "segment.ms": (None, "300"),
    "retention.ms": (None, "-1", "3000"),
    "retention.bytes": (None, None, "4000"),
    "delete.retention.ms": (None, "1000"),
    "min.compaction.lag.ms": (None, "2000"),
    "min.cleanable.dirty.ratio": (None, "0.01"),
    "file.delete.delay.ms": (None, "0"),
    "compression.type": (None, "lz4", "uncompressed"),
    "leader.replication.throttled.replicas": (None, "*"),
    "follower.replication.throttled.replicas": (None, "*"),
}
"""The values of each setting. None stands for the default."""
BROKER_SETTINGS = {
    "replica.alter.log.dirs.io.max.bytes.per.second": (None, "20", "300"),
    "leader.replication.throttled.rate": (None, "300"),
    "follower.replication.throttled.rate": (None, "300"),
    "log.cleaner.io.max.bytes.per.second": (None, "2000"),
    "log.cleaner.threads": (None, "2"),
    "num.replica.fetchers": (None, "2"),
}
_NODE_SETTINGS = {
    "log.cleaner.backoff.ms": ("200", "1000", "15000"),
    "log.retention.check.interval.ms": ("500", "10000"),
    "replica.lag.time.max.ms": ("1500", "3000", "10000"),
    "replica.fetch.max.bytes": ("600", "1048576", "1048576"),
    "replica.fetch.backoff.ms": ("100", "1000"),
    "log.flush.start.offset.checkpoint.interval.ms": ("1000", "60000"),
    "log.flush.offset.checkpoint.interval.ms": ("1000", "60000"),
    "offsets.topic.num.partitions": ("1", "1", "2"),
    "offsets.retention.check.interval.ms": ("2000", "600000"),
    "transaction.state.log.num.partitions": ("1", "1", "2"),
    "controlled.shutdown.enable": ("true", "true", "false"),
}
_FIXED_SETTINGS = {
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "700",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.record.lock.duration.ms": "1000",
    "group.share.initialize.retry.interval.ms": "1000",
    "group.consumer.migration.policy": "bidirectional",
    "log.cleaner.dedupe.buffer.size": "4194304",
}
_SECURITY_SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": f"User:ANONYMOUS;User:{USER}",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.login.plain.sasl.jaas.config": (
        f"org.apache.kafka.common.security.plain.PlainLoginModule required {_ACCOUNTS};"
    ),
    "delegation.token.secret.key": "simulated",
}
_FAMILY_SHARES = {"cleanup": 0.7, "placement": 0.6, "security": 0.25, "nodes": 0.2, "rules": 0.2, "rollback": 0.15}
"""The share of the seeds that have a family of operations, if it is not `_USUAL_SHARE`."""
_USUAL_SHARE = 0.4
_ALWAYS = ("produce", "create_topic")
_GROUPS = {"consumer": "consumers", "classic": "consumers", "streams": "streams", "share": "shares"}


def _some(draw, items):
    """Return a random, non-empty subset in the original order."""
    chosen = draw.sample(list(items), draw.randint(1, len(items)))
    return [each for each in items if each in chosen]


class Choices:
    def __init__(self, seed, operations, layout=None):
        draw = self._draw = random.Random(f"{seed} choices")
        self.layout = layout or LAYOUTS[draw.choice(("1", "3", "3", "1+3", "1+3"))]
        broker_count = sum(BROKER in roles for roles in self.layout.values())
        controller_count = sum(CONTROLLER in roles for roles in self.layout.values())
        self.is_in_memory = draw.random() < 0.3
        self.has_dynamic_voters = controller_count > 1 and not self.is_in_memory and draw.random() < 0.5
        self.replication_factors = [min(broker_count, 3)]
        if draw.random() < 0.5:
            self.replication_factors = list(range(1, min(broker_count, 3) + 1))
        self.topics = ["a", "b"][: draw.randint(1, 2)]
        self.topic_keys = ["cleanup.policy", *_some(draw, list(TOPIC_SETTINGS)[1:])]
        self.broker_keys = _some(draw, BROKER_SETTINGS)
        self.member_kinds = draw.choice((["consumer"], _some(draw, _GROUPS), _some(draw, _GROUPS)))
        self.groups = sorted({_GROUPS[kind] for kind in self.member_kinds})
        self.session_ms = draw.choice((3000, 45_000))
        self.advances_ms = _some(draw, (0, 900, 70_000, 2 * 86_400_000, 8 * 86_400_000))
        self.duration_ms = draw.choice((3000, 8000, 15_000))
        self.pause_ms = self.duration_ms / draw.choice((60, 250, 700))
        """The mean time between the beginnings of two operations."""
        self.early_work_bytes = draw.choice((None, 500, 2000))
        """The size at which logs are compacted early or get a resume point, or None for the real sizes."""
        self.is_slow = draw.random() < 0.3
        """Whether long work yields to the event loop after each step, as on a slow machine."""
        self._choose_operations(operations)
        self.settings = self._node_settings(min(broker_count, 3))

    def _choose_operations(self, operations):
        draw = self._draw
        families = sorted({each.family for each in operations})
        self.families = [name for name in families if draw.random() < _FAMILY_SHARES.get(name, _USUAL_SHARE)]
        if draw.random() < 0.4 and len(self.families) > 2:
            self.families = draw.sample(self.families, 2)
        self.operations = []
        for each in operations:
            is_offered = each.family in self.families or each.family == "records"
            if each.run.__name__ in _ALWAYS or (is_offered and (each.is_read or draw.random() < 0.8)):
                self.operations.append(each)
        factors = {name: draw.choice((0.2, 1, 3)) for name in families}
        self.weights = [each.weight * factors[each.family] * draw.choice((0.3, 1, 3)) for each in self.operations]

    def _node_settings(self, factor):
        settings = {name: self._draw.choice(values) for name, values in _NODE_SETTINGS.items()} | _FIXED_SETTINGS
        for topic in ("transaction.state.log", "share.coordinator.state.topic"):
            settings[f"{topic}.replication.factor"] = str(factor)
            settings[f"{topic}.min.isr"] = str(min(factor, 2, *self.replication_factors))
        settings["min.insync.replicas"] = str(min(factor, 2, *self.replication_factors))
        for kind in ("consumer", "share", "streams"):
            settings[f"group.{kind}.min.session.timeout.ms"] = "1000"
            settings[f"group.{kind}.session.timeout.ms"] = str(self.session_ms)
            settings[f"group.{kind}.min.heartbeat.interval.ms"] = "100"
            settings[f"group.{kind}.heartbeat.interval.ms"] = "300"
            settings[f"group.{kind}.assignment.interval.ms"] = "0"
        if self._draw.random() < 0.3:
            settings |= SNAPSHOTS
        if "security" in self.families:
            settings |= _SECURITY_SETTINGS
        return settings

    def topic_settings(self, draw):
        settings = {key: draw.choice(TOPIC_SETTINGS[key]) for key in self.topic_keys}
        return {key: value for key, value in settings.items() if value is not None}

    def fault_kinds(self, possible):
        return self._draw.sample(possible, min(self._draw.choice((1, 2, 3, 5, 20)), len(possible)))
