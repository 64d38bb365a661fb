"""The highest API versions that earlier Kafka releases serve, for the APIs that klamm's brokers support.

The data comes from the ApiKeys class in kafka-clients X.Y.0, read by `python -m compat.recording.api_versions`. Only
stable versions count. The versions are those of a ZooKeeper-mode broker up to Kafka 3.6, and those of a KRaft broker
from 3.7 on.
"""

from __future__ import annotations

from typing import Final

from klamm.kproto.apis import APIS

# fmt: off
CHANGES: Final = {
    "2.1": "Produce=7 Fetch=10 ListOffsets=4 Metadata=7 OffsetCommit=6 OffsetFetch=5 FindCoordinator=2 JoinGroup=3 "
           "Heartbeat=2 LeaveGroup=2 SyncGroup=2 DescribeGroups=2 ListGroups=2 SaslHandshake=1 ApiVersions=2 "
           "CreateTopics=3 DeleteTopics=3 DeleteRecords=1 InitProducerId=1 OffsetForLeaderEpoch=2 "
           "AddPartitionsToTxn=1 AddOffsetsToTxn=1 EndTxn=1 WriteTxnMarkers=0 TxnOffsetCommit=2 DescribeAcls=1 "
           "CreateAcls=1 DeleteAcls=1 DescribeConfigs=2 AlterConfigs=1 AlterReplicaLogDirs=1 DescribeLogDirs=1 "
           "SaslAuthenticate=0 CreatePartitions=1 CreateDelegationToken=1 RenewDelegationToken=1 "
           "ExpireDelegationToken=1 DescribeDelegationToken=1 DeleteGroups=1",
    "2.2": "ListOffsets=5 JoinGroup=4 SaslAuthenticate=1 ElectLeaders=0",
    "2.3": "Fetch=11 Metadata=8 OffsetCommit=7 JoinGroup=5 Heartbeat=3 SyncGroup=3 DescribeGroups=3 "
           "OffsetForLeaderEpoch=3 IncrementalAlterConfigs=0",
    "2.4": "Produce=8 Metadata=9 OffsetCommit=8 OffsetFetch=6 FindCoordinator=3 JoinGroup=6 Heartbeat=4 LeaveGroup=4 "
           "SyncGroup=4 DescribeGroups=5 ListGroups=3 ApiVersions=3 CreateTopics=5 DeleteTopics=4 InitProducerId=2 "
           "CreateDelegationToken=2 DeleteGroups=2 ElectLeaders=2 IncrementalAlterConfigs=1 "
           "AlterPartitionReassignments=0 ListPartitionReassignments=0 OffsetDelete=0",
    "2.5": "OffsetFetch=7 JoinGroup=7 SyncGroup=5 InitProducerId=3 TxnOffsetCommit=3 DescribeAcls=2 CreateAcls=2 "
           "DeleteAcls=2 SaslAuthenticate=2 CreatePartitions=2 RenewDelegationToken=2 ExpireDelegationToken=2 "
           "DescribeDelegationToken=2",
    "2.6": "ListGroups=4 DeleteRecords=2 DescribeConfigs=3 DescribeLogDirs=2 DescribeClientQuotas=0 "
           "AlterClientQuotas=0",
    "2.7": "Fetch=12 CreateTopics=6 DeleteTopics=5 InitProducerId=4 AddPartitionsToTxn=2 AddOffsetsToTxn=2 EndTxn=2 "
           "CreatePartitions=3 DescribeUserScramCredentials=0 AlterUserScramCredentials=0 UpdateFeatures=0",
    "2.8": "Produce=9 ListOffsets=6 Metadata=11 CreateTopics=7 DeleteTopics=6 OffsetForLeaderEpoch=4 "
           "AddPartitionsToTxn=3 AddOffsetsToTxn=3 EndTxn=3 WriteTxnMarkers=1 DescribeConfigs=4 AlterConfigs=2 "
           "AlterReplicaLogDirs=2 DescribeClientQuotas=1 AlterClientQuotas=1 DescribeCluster=0 DescribeProducers=0",
    "3.0": "ListOffsets=7 OffsetFetch=8 FindCoordinator=4 DescribeTransactions=0 ListTransactions=0",
    "3.1": "Fetch=13 Metadata=12",
    "3.2": "JoinGroup=9 LeaveGroup=5 DescribeLogDirs=3",
    "3.3": "DescribeAcls=3 CreateAcls=3 DeleteAcls=3 DescribeLogDirs=4 CreateDelegationToken=3 "
           "DescribeDelegationToken=3 UpdateFeatures=1",
    "3.4": "",
    "3.5": "Fetch=15 ListOffsets=8",
    "3.6": "AddPartitionsToTxn=4",
    "3.7": "Produce=10 Fetch=16 OffsetCommit=9 OffsetFetch=9 DescribeCluster=1 DescribeQuorum=1 UnregisterBroker=0 "
           "ConsumerGroupHeartbeat=0 ListConfigResources=0",
    "3.8": "Produce=11 FindCoordinator=5 ListGroups=5 InitProducerId=5 AddPartitionsToTxn=5 AddOffsetsToTxn=4 "
           "EndTxn=4 TxnOffsetCommit=4 ListTransactions=1 ConsumerGroupDescribe=0 DescribeTopicPartitions=0",
    "3.9": "Fetch=17 ListOffsets=9 FindCoordinator=6 ApiVersions=4 DescribeQuorum=2 AddRaftVoter=0 RemoveRaftVoter=0",
    "4.0": "Produce=12 ListOffsets=10 Metadata=13 DescribeGroups=6 EndTxn=5 TxnOffsetCommit=5 UpdateFeatures=2 "
           "DescribeCluster=2 ConsumerGroupHeartbeat=1 ConsumerGroupDescribe=1",
    "4.1": "Produce=13 Fetch=18 AlterPartitionReassignments=1 ListTransactions=2 ListConfigResources=1 "
           "ShareGroupHeartbeat=1 ShareGroupDescribe=1 ShareFetch=1 ShareAcknowledge=1 InitializeShareGroupState=0 "
           "ReadShareGroupState=0 WriteShareGroupState=0 DeleteShareGroupState=0 ReadShareGroupStateSummary=0 "
           "DescribeShareGroupOffsets=0 AlterShareGroupOffsets=0 DeleteShareGroupOffsets=0",
    "4.2": "ListOffsets=11 OffsetCommit=10 OffsetFetch=10 WriteTxnMarkers=2 ShareFetch=2 ShareAcknowledge=2 "
           "AddRaftVoter=1 WriteShareGroupState=1 ReadShareGroupStateSummary=1 DescribeShareGroupOffsets=1 "
           "StreamsGroupHeartbeat=0 StreamsGroupDescribe=0",
    "4.3": "DescribeLogDirs=5",
}
"""For each Kafka release, the APIs whose highest version changed, with the new version. -1 means a removed API."""
# fmt: on


def highest_versions(release: str) -> dict[int, int]:
    """Return the highest version of each API key in `release`, which must be a key of `CHANGES`."""
    keys = {api.name: api.key for api in APIS.values()}
    changes = " ".join(list(CHANGES.values())[: list(CHANGES).index(release) + 1])
    versions = {keys[name]: int(version) for name, version in (pair.split("=") for pair in changes.split())}
    return {key: version for key, version in versions.items() if version >= 0}
