"""Turns a state machine into plain data, without the parts that its log does not store.

Every field is compared unless this file names it, so a new field must either survive a replay or be listed here.
"""

from collections.abc import Mapping, Set
from enum import Enum

from klamm.coordinators.groups.classic.classic_group import EMPTY, STABLE, ClassicGroup

NOT_STORED = {
    "ClassicGroup": {
        "_rebalance": "pending joins and syncs",
        "is_storing": "whether a SyncGroup waits for its record's commit",
        "new_member_added": "whether the initial rebalance delay is extended",
        "previous_state": "whether a rebalance is the group's first",
    },
    "ClassicMember": {
        "is_new": "whether its first JoinGroup is pending",
        "join_reply": "a pending request",
        "protocols": "the record has only the selected protocol, which `_classic_group` adds",
        "sync_reply": "a pending request",
    },
    "EpochGroup": {"paced": "which members were told to send their heartbeats sooner"},
    "ConsumerGroup": {"must_join": "the deadlines of classic members"},
    "StreamsGroup": {
        "configured": "the topology's internal topics, which the next heartbeat computes again",
        "endpoint_epoch": "the version of the members' endpoints",
        "shutdown_member_id": "a request to shut down the application",
        "task_offsets": "the offsets that heartbeats report",
    },
    "ShareState": {"highest_leader_epoch": "the leader epoch from before a share partition was initialized again"},
    "GroupShard": {"dissolved": "the groups that a control has deleted; Kafka has no such control"},
    "Transaction": {"last_producer_epoch": "the epoch before the last bump, which recognizes a retry"},
    "TransactionShard": {"_endings": "which markers are written; a new coordinator sends all of them again"},
}
"""The fields that Kafka does not store either. The functions below leave out what is more than one field.

The order of dicts is not compared either, such as that of client quotas, or of a consumer group's members.
"""

_NOT_STATE = {
    "GroupShard": (
        *("settings", "runtime", "entropy", "_clock", "times", "hidden_topics", "events", "topics"),
        *("heartbeat_waiters", "_appliers", "_moves", "rebalances", "joins", "members", "offsets", "listing"),
        *("consumers", "shares", "streams", "uncommitted"),
    ),
    "TransactionShard": ("_deps", "_partition", "_uncommitted", "_open"),
    "ShareShard": ("_settings", "_clock", "_image", "_offset", "_next_offset"),
    "OffsetTable": ("_order",),
    "CommittedOffset": ("order",),
    "ClassicGroup": ("_sessions", "_subscriptions"),
    "EpochGroup": ("changes", "_checked_topics", "_checked_epoch"),
    "ConsumerGroup": ("_taken",),
    "ShareGroup": ("_has_unassigned",),
    "StreamsGroup": ("_holders",),
}
"""Settings, services, counters and caches. `_DERIVED` compares what the caches and counters are used for."""


def _classic_group(group):
    subscriptions = {name: member.metadata(group.protocol_name) for name, member in group.members.items()}
    return {"subscribed topics": group.subscribed_topics, "subscriptions": subscriptions, "order": list(group.members)}


def _consumer_group(group):
    assignments = [*group.targets.values(), *(member.assigned for member in group.members.values())]
    partitions = {(topic_id, index) for each in assignments for topic_id in each for index in each[topic_id]}
    return {"taken": {each for each in partitions if group.is_taken(*each)}}


def _streams_group(group):
    roles = group.holders._processes
    return {"holders": [{task: sorted(processes) for task, processes in role.items()} for role in roles]}


def _offset_table(table):
    """Return the pending offsets that a commit of their transaction would not store, because a later one exists."""
    overtaken = set()
    for producer_id, groups in table._pending.items():
        for group_id, topics in groups.items():
            for topic, partitions in topics.items():
                for index, pending in partitions.items():
                    committed = table.get(group_id, topic, index)
                    if committed is not None and committed.order > pending.order:
                        overtaken.add((producer_id, group_id, topic, index))
    return {"overtaken": overtaken}


def _transaction_shard(shard):
    return {"open": set(shard.open_ids)}


_DERIVED = {
    "ClassicGroup": _classic_group,
    "ConsumerGroup": _consumer_group,
    "StreamsGroup": _streams_group,
    "OffsetTable": _offset_table,
    "TransactionShard": _transaction_shard,
}


def plain(value):
    """Return `value` as nested dicts, lists and sets. An object becomes a dict of its stored fields."""
    if value is None or isinstance(value, bool | int | float | str | Enum):
        return value
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if isinstance(value, Mapping):
        return {key: plain(item) for key, item in value.items()}
    if isinstance(value, Set):
        return set(value)
    if isinstance(value, list | tuple) and not hasattr(value, "_fields"):
        return [plain(item) for item in value]
    classes = [each.__name__ for each in type(value).__mro__]
    ignored = {field for name in classes for field in (*NOT_STORED.get(name, ()), *_NOT_STATE.get(name, ()))}
    fields = {name: getattr(value, name) for name in _field_names(value) if name not in ignored}
    if derive := _DERIVED.get(type(value).__name__):
        fields |= derive(value)
    return {"class": type(value).__name__, **plain(fields)}


def _field_names(value):
    if isinstance(value, tuple):
        return value._fields
    slots = [name for each in type(value).__mro__ for name in vars(each).get("__slots__", ())]
    return [*slots, *getattr(value, "__dict__", ())]


def difference(live, replayed, path=""):
    """Describe the first difference between two results of `plain`, or return None."""
    if live == replayed:
        return None
    if isinstance(live, dict) and isinstance(replayed, dict):
        for key in (*live, *replayed):
            found = difference(live.get(key, "missing"), replayed.get(key, "missing"), f"{path}/{key}")
            if found:
                return found
    return f"{path} is {live!r:.300} in the live state, but {replayed!r:.300} after a replay"


def group_states(live, replayed, unstored_groups):
    """Return the comparable states of two group shards. The log has refused a record of each of `unstored_groups`."""
    states = plain(live), plain(replayed)
    for group_id, group in live.groups.items():
        if not isinstance(group, ClassicGroup):
            continue
        # A classic group stores a generation when it has its assignment, and nothing of the rebalance before that.
        is_rebalancing = group.state not in (EMPTY, STABLE)
        # As in Kafka, a group that has lost its last member is empty even if its record cannot be written.
        is_empty_only_in_memory = group.state is EMPTY and group_id in unstored_groups
        # A group that only commits offsets has no record: its first offset creates it, at the time of the replay.
        has_no_record = group.generation_id == 0
        has_offsets = group_id in live.offset_table.groups()
        for state in states:
            if is_rebalancing or is_empty_only_in_memory or (has_no_record and not has_offsets):
                state["groups"].pop(group_id, None)
            elif has_no_record and group_id in state["groups"]:
                state["groups"][group_id].pop("state_timestamp_ms", None)
    return states


def stores_producers(file_names, compacted_below):
    """Return whether a log's files have its whole producer state.

    Compaction removes batches and changes their timestamps, so only a later snapshot has what they had. A truncation
    can remove that snapshot.
    """
    snapshot_offsets = [int(name.removesuffix(".snapshot")) for name in file_names if name.endswith(".snapshot")]
    return max(snapshot_offsets, default=0) >= compacted_below


def producer_states(live, replayed, *, may_have_expired):
    """Return the comparable producer states of two logs. `may_have_expired` says whether enough time was skipped."""
    start_offset = live.log_start_offset
    live_state, replayed_state = {}, {}
    for producer_id in live.producers.producers.keys() | replayed.producers.producers.keys():
        before = live.producers.producers.get(producer_id)
        after = replayed.producers.producers.get(producer_id)
        if before is not None and after is not None:
            after = _with_deleted_parts(after, before, start_offset)
            if may_have_expired:
                after = _without_expired_parts(after, before)
        elif start_offset > 0 and (before or after).last_offset < start_offset:
            continue  # its records are deleted, so it survives only if their segment or a later snapshot does
        elif before is None and may_have_expired:
            continue  # the expiry writes nothing, and the `advance` control does not change timestamps
        live_state[producer_id] = _producer(before, start_offset)
        replayed_state[producer_id] = _producer(after, start_offset)
    return live_state, replayed_state


def _with_deleted_parts(replayed, live, start_offset):
    """Add to a replayed producer what only deleted records have told the live one."""
    if 0 <= live.current_txn_first_offset < start_offset:
        replayed = replayed._replace(current_txn_first_offset=live.current_txn_first_offset)
    if start_offset > 0 and replayed.coordinator_epoch == -1:
        replayed = replayed._replace(coordinator_epoch=live.coordinator_epoch)
    return replayed


def _without_expired_parts(replayed, live):
    """Remove from a replayed producer what the live one has forgotten when it expired, before it wrote again."""
    if live.coordinator_epoch == -1:
        replayed = replayed._replace(coordinator_epoch=-1)
    return replayed._replace(rows=replayed.rows[max(len(replayed.rows) - len(live.rows), 0) :])


def _producer(entry, start_offset):
    if entry is None:
        return None
    # A snapshot has one timestamp for a producer's last batch and for a later marker.
    batches = [batch._replace(timestamp=None) for batch in entry.batches if batch.last_offset >= start_offset]
    return plain(entry._replace(rows=batches))
