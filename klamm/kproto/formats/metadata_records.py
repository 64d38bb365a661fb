"""Records of __cluster_metadata: the state of a cluster as a sequence of changes (KIP-631).

In the log, a value begins with three unsigned varints: the frame version (always 1), the record type and the record
version. The feature metadata.version determines which record version is written.
"""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, float64, int8, int16, int32, int64, string, uint16, uuid, v


class RegisterBrokerRecord(Message, key=0, versions="0-4", flexible="0+"):
    """A broker has registered. It is fenced until it has read the metadata.

    `security_protocol` is 0 for PLAINTEXT, 1 for SSL, 2 for SASL_PLAINTEXT and 3 for SASL_SSL.

    v1 adds whether the broker is in controlled shutdown (KIP-841). v3 adds its log directories (KIP-858). v4 adds its
    cordoned directories, which accept no new partitions (KIP-1066).
    """

    broker_id: int32
    is_migrating_zk_broker: bool = v("2+", default=False)
    incarnation_id: uuid
    broker_epoch: int64
    end_points: list[BrokerEndpoint]
    features: list[BrokerFeature]
    rack: string | None
    fenced: bool = True
    in_controlled_shutdown: bool = v("1+", default=False)
    log_dirs: list[uuid] = v("3+", default=[], tag=0)
    cordoned_log_dirs: list[uuid] | None = v("4+", default=None, tag=1)

    class BrokerEndpoint(Struct):
        name: string
        host: string
        port: uint16
        security_protocol: int16

    class BrokerFeature(Struct):
        name: string
        min_supported_version: int16
        max_supported_version: int16


class UnregisterBrokerRecord(Message, key=1, versions="0", flexible="0+"):
    """The registration of a broker is removed."""

    broker_id: int32
    broker_epoch: int64


class TopicRecord(Message, key=2, versions="0", flexible="0+"):
    """A topic is created; PartitionRecords follow."""

    name: string
    topic_id: uuid


class PartitionRecord(Message, key=3, versions="0-2", flexible="0+"):
    """Creates a partition, or holds its state in a snapshot.

    `leader` is -1 if there is none. `leader_recovery_state` is 1 if the leader was elected uncleanly and has not
    recovered (KIP-704). v1 adds each replica's directory (KIP-858), and v2 the eligible leader replicas (KIP-966).
    """

    partition_id: int32 = -1
    topic_id: uuid
    replicas: list[int32]
    isr: list[int32]
    removing_replicas: list[int32]
    adding_replicas: list[int32]
    leader: int32 = -1
    leader_recovery_state: int8 = v(default=0, tag=0)
    leader_epoch: int32 = -1
    partition_epoch: int32 = -1
    directories: list[uuid] = v("1+", default=[])
    eligible_leader_replicas: list[int32] | None = v("2+", default=None, tag=1)
    last_known_elr: list[int32] | None = v("2+", default=None, tag=2)


class ConfigRecord(Message, key=4, versions="0", flexible="0+"):
    """Sets a config entry, or removes it if `value` is null. `resource_type` is as in DescribeConfigs."""

    resource_type: int8
    resource_name: string
    name: string
    value: string | None


class PartitionChangeRecord(Message, key=5, versions="0-2", flexible="0+"):
    """Changes a partition. Fields with their default value are unchanged.

    The defaults are -2 for `leader` (-1 means no leader), -1 for `leader_recovery_state`, and null for lists. Every
    change bumps the partition epoch, and one that sets `leader` also bumps the leader epoch.
    """

    partition_id: int32 = -1
    topic_id: uuid
    isr: list[int32] | None = v(default=None, tag=0)
    leader: int32 = v(default=-2, tag=1)
    replicas: list[int32] | None = v(default=None, tag=2)
    removing_replicas: list[int32] | None = v(default=None, tag=3)
    adding_replicas: list[int32] | None = v(default=None, tag=4)
    leader_recovery_state: int8 = v(default=-1, tag=5)
    directories: list[uuid] | None = v("1+", default=None, tag=8)
    eligible_leader_replicas: list[int32] | None = v("2+", default=None, tag=6)
    last_known_elr: list[int32] | None = v("2+", default=None, tag=7)


class FenceBrokerRecord(Message, key=7, versions="0", flexible="0+"):
    """A broker is fenced: it leads no partitions, and clients do not see it.

    Superseded by BrokerRegistrationChangeRecord.
    """

    id: int32
    epoch: int64


class UnfenceBrokerRecord(Message, key=8, versions="0", flexible="0+"):
    """A broker is unfenced. Superseded by BrokerRegistrationChangeRecord."""

    id: int32
    epoch: int64


class RemoveTopicRecord(Message, key=9, versions="0", flexible="0+"):
    """A topic is deleted with its partitions and settings."""

    topic_id: uuid


class DelegationTokenRecord(Message, key=10, versions="0", flexible="0+"):
    """Creates or renews a delegation token. Times are in ms since 1970."""

    owner: string
    requester: string
    renewers: list[string]
    issue_timestamp: int64
    max_timestamp: int64
    expiration_timestamp: int64
    token_id: string


class UserScramCredentialRecord(Message, key=11, versions="0", flexible="0+"):
    """Sets a user's SCRAM credential (KIP-554). `mechanism` is 1 for SCRAM-SHA-256 and 2 for SCRAM-SHA-512."""

    name: string
    mechanism: int8
    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int32


class FeatureLevelRecord(Message, key=12, versions="0", flexible="0+"):
    """Sets the level of a feature, such as metadata.version. Level 0 removes the feature."""

    name: string
    feature_level: int16


class ClientQuotaRecord(Message, key=14, versions="0", flexible="0+"):
    """Sets a client quota, or removes it if `remove` is true.

    A null `entity_name` means the default entity (KIP-546).
    """

    entity: list[EntityData]
    key: string
    value: float64
    remove: bool

    class EntityData(Struct):
        entity_type: string
        entity_name: string | None


class ProducerIdsRecord(Message, key=15, versions="0", flexible="0+"):
    """A broker gets a block of producer ids. The next block begins at `next_producer_id` (KIP-730)."""

    broker_id: int32
    broker_epoch: int64 = -1
    next_producer_id: int64


class BrokerRegistrationChangeRecord(Message, key=17, versions="0-3", flexible="0+"):
    """Changes a broker's registration. Fields with their default value are unchanged.

    `fenced` is 1 to fence the broker and -1 to unfence it. `in_controlled_shutdown` is 1 if the broker has started a
    controlled shutdown (v1, KIP-841).
    """

    broker_id: int32
    broker_epoch: int64
    fenced: int8 = v(default=0, tag=0)
    in_controlled_shutdown: int8 = v("1+", default=0, tag=1)
    log_dirs: list[uuid] = v("2+", default=[], tag=2)
    cordoned_log_dirs: list[uuid] | None = v("3+", default=None, tag=3)


class AccessControlEntryRecord(Message, key=18, versions="0", flexible="0+"):
    """An ACL is created. The numeric codes are those of CreateAcls."""

    id: uuid
    resource_type: int8
    resource_name: string
    pattern_type: int8
    principal: string
    host: string
    operation: int8
    permission_type: int8


class RemoveAccessControlEntryRecord(Message, key=19, versions="0", flexible="0+"):
    """The ACL with this id is deleted."""

    id: uuid


class NoOpRecord(Message, key=20, versions="0", flexible="0+"):
    """A record that changes nothing. It is written to show that the metadata log is still advancing (KIP-835)."""


class ZkMigrationStateRecord(Message, key=21, versions="0", flexible="0+"):
    """The state of the migration from ZooKeeper. It is 0 in a cluster that has never been migrated."""

    zk_migration_state: int8


class RemoveUserScramCredentialRecord(Message, key=22, versions="0", flexible="0+"):
    """A user's SCRAM credential is deleted."""

    name: string
    mechanism: int8


class BeginTransactionRecord(Message, key=23, versions="0", flexible="0+"):
    """Begins a metadata transaction, whose records take effect only at the EndTransactionRecord (KIP-868)."""

    name: string | None = v(default=None, tag=0)


class EndTransactionRecord(Message, key=24, versions="0", flexible="0+"):
    """Commits the records since the BeginTransactionRecord."""


class AbortTransactionRecord(Message, key=25, versions="0", flexible="0+"):
    """The records since BeginTransactionRecord are discarded."""

    reason: string | None = v(default=None, tag=0)


class RemoveDelegationTokenRecord(Message, key=26, versions="0", flexible="0+"):
    """A delegation token is deleted."""

    token_id: string


class RegisterControllerRecord(Message, key=27, versions="0", flexible="0+"):
    """A controller has registered its listeners and features (KIP-919)."""

    controller_id: int32
    incarnation_id: uuid
    zk_migration_ready: bool
    end_points: list[ControllerEndpoint]
    features: list[ControllerFeature]

    class ControllerEndpoint(Struct):
        name: string
        host: string
        port: uint16
        security_protocol: int16

    class ControllerFeature(Struct):
        name: string
        min_supported_version: int16
        max_supported_version: int16


class ClearElrRecord(Message, key=28, versions="0", flexible="0+"):
    """Clears the eligible leader replicas of a topic, or of all topics if the topic name is empty (KIP-966)."""

    topic_name: string


class UnregisterControllerRecord(Message, key=29, versions="0", flexible="0+"):
    """The registration of a controller is removed."""

    controller_id: int32
