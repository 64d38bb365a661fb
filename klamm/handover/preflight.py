"""Checks the preconditions of a hand-over. Each failed check yields an "obstacle": a message with cause and remedy."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from klamm.client import configs, topics
from klamm.client.cluster import BROKER, ClusterState
from klamm.client.operation import FindLeaders, Operation, Send, check
from klamm.engine.releases import numbers_of
from klamm.handover import local_nodes, members, throttle
from klamm.handover.cordons import CORDONED
from klamm.handover.members import nodes_text
from klamm.handover.node_settings import INTERNAL_TOPICS
from klamm.handover.options import KAFKA, KLAMM, HandOverOptions
from klamm.handover.plan import Plan, bytes_to_copy, settings_of
from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from klamm.launch.ports import is_free
from klamm.log.log_config import is_true
from klamm.metadata import features
from klamm.server.config.sources.local_cluster import AUTO_JOIN
from klamm.system.humanize import counted, size_text
from klamm.system.trees import disk_space
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.blocking import Client

_SAFETY_SETTINGS: Final = (
    "authorizer.class.name", "log.cleanup.policy", "log.retention.bytes", "log.retention.hours",
    "log.retention.minutes", "log.retention.ms", "offsets.retention.minutes",
)  # fmt: skip
"""The settings that must be the same on new and old brokers.

Otherwise a new broker may delete records or serve unauthorized clients.
"""
_MIN_IN_SYNC, _TIERED = "min.insync.replicas", "remote.storage.enable"
_FIRST_RELEASE: Final = "4.1"
_PREVIEWS: Final = {features.SHARE_VERSION: 1}
"""The feature levels that Kafka 4.1 supports only as a preview, and so does not enable in new clusters."""
_NAMES_MAX: Final = 3


def before_start(client: Client, plan: Plan, options: HandOverOptions, *, is_throttled: bool) -> list[str]:
    """Return the obstacles that can be detected before the new nodes run. Raises KafkaError."""
    if plan.strangers:
        return [
            f"cannot hand over with {nodes_text(plan.strangers, plan.software)}: each node must be Kafka in KRaft "
            "mode, or klamm without a limit for ApiVersions in --api-versions"
        ]
    if plan.unknown:
        return [f"no response from {nodes_text(plan.unknown)}: start it, or move its replicas and unregister it"]
    if not plan.old:
        # Only klamm identifies itself, so "Kafka" is a guess unless an earlier run has made the nodes.
        if options.engine == KAFKA and not plan.is_resumed:
            return [
                f"there is nothing to hand over, because no node identifies itself as klamm: the cluster has "
                f"{nodes_text(plan.software, plan.software)}. Check -b, or pass --to klamm"
            ]
        return []
    names = sorted({topic for topic, _ in plan.moves.targets})
    settings = client.run(configs.describe_configs(configs.TOPIC, names, keys=[_MIN_IN_SYNC, _TIERED]))
    of_topics = {name: {row.name: row.value or "" for row in rows} for name, rows in settings.items()}
    of_old = {node_id: client.run(settings_of(node_id)) for node_id in plan.old & plan.sizes.keys()}
    obstacles = [
        *_feature_levels(plan, options),
        *_old_nodes(plan, of_old, {node_id: client.versions(node_id) for node_id in of_old}),
        *client.run(_hidden_topics(plan)),
        *_replicas(plan, options, of_topics),
        *_local_disks(plan, options),
        *(local_nodes.missing_programs(options) if options.is_local and plan.nodes else ()),
    ]
    if not plan.is_resumed and throttle.MARK not in plan.defaults:
        obstacles += client.run(_foreign_reassignments(plan, of_old, is_throttled))
    return obstacles


def _feature_levels(plan: Plan, options: HandOverOptions) -> Iterator[str]:
    level = plan.levels.get(features.METADATA_VERSION, 0)
    if not plan.levels.get(features.KRAFT_VERSION) and not plan.old.isdisjoint(members.voter_ids(plan.state)):
        yield (
            "the voters are static (controller.quorum.voters), so no controller can join: run `kafka-features upgrade "
            "--feature kraft.version=1` first, or give `klamm start` that --feature"
        )
    if options.engine == KLAMM:
        if reason := features.unsupported_level(plan.levels) or features.reason_not_writable(level):
            yield f"klamm cannot take this cluster over: {reason}"
        return
    if options.release is None:
        return
    if numbers_of(options.release) < numbers_of(_FIRST_RELEASE):
        yield f"a hand-over needs Kafka {_FIRST_RELEASE} or newer, not {options.release}"
        return
    try:
        highest = features.default_levels(features.metadata_version_of(options.release))
    except ValueError:
        return  # a release newer than klamm knows, which supports all known levels
    if level > highest[features.METADATA_VERSION]:
        yield (
            f"metadata.version is {features.level_name(level)}, which cannot be lowered to that of Kafka "
            f"{options.release}: use Kafka {members.release_of(level)} or newer. A cluster for an older release begins "
            "with `klamm start --release-version`"
        )
    else:
        for name, used in plan.levels.items():
            limit = max(highest.get(name, 0), _PREVIEWS.get(name, 0))
            if used > limit and name != features.KRAFT_VERSION:
                yield f"{name} is {used}, and Kafka {options.release} supports up to {limit}: use a newer release"


def _old_nodes(
    plan: Plan, settings: Mapping[int, Mapping[str, str]], versions: Mapping[int, Mapping[int, tuple[int, int]]]
) -> Iterator[str]:
    early = []
    for node_id, ranges in versions.items():
        _, highest = ranges[apis.ALTER_PARTITION_REASSIGNMENTS]
        if highest < 1:
            early.append(node_id)
    if early:
        yield f"a hand-over needs the requests of Kafka {_FIRST_RELEASE}, and they are missing on {nodes_text(early)}"
    if joining := [node_id for node_id, each in settings.items() if is_true(each.get(AUTO_JOIN))]:
        yield f"{AUTO_JOIN} is on for {nodes_text(joining)}, which would vote again after the removal: switch it off"
    if not plan.is_resumed and (offline := [f"{one.topic}-{one.index}" for one in plan.state.offline]):
        yield f"there is no leader to copy the records of {_some(offline)}: see `klamm cluster status`"


def _hidden_topics(plan: Plan) -> Operation[list[str]]:
    """Return an obstacle if the old nodes store topics that the user is not authorized to describe.

    A Metadata request for all topics silently omits such topics. So they are requested by name, which returns the
    authorization error.
    """
    stored = {topic for node_id in plan.old for topic, _ in plan.sizes.get(node_id, ())}
    others = sorted(stored.difference(one.topic for one in plan.state.partitions))
    described = (yield FindLeaders(others)).values()
    if hidden := sum(
        isinstance(one, KafkaError) and one.code == errors.TOPIC_AUTHORIZATION_FAILED for one in described
    ):
        remedy = "use --command-config with a user who may describe all topics"
        return [f"the old nodes store {counted(hidden, 'topic')} that this user cannot see: {remedy}"]
    return []


def _replicas(plan: Plan, options: HandOverOptions, settings: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    if not plan.staying:
        return  # `new_nodes.design` has already reported the cause
    if not plan.controllers or not plan.racks:
        role = "broker" if plan.controllers else "controller"
        yield f"there is no {role} among the new {nodes_text(plan.staying)}: start one, with process.roles={role}"
        return
    brokers, factor = len(plan.racks), options.replication_factor
    if factor is not None and factor > brokers:
        yield f"--replication-factor {factor} needs as many new brokers, not {brokers}: use --brokers {factor}"
    fewer = _topics_with_fewer_replicas(plan)
    if fewer and factor is None:
        yield (
            f"{counted(brokers, 'new broker')} cannot hold all replicas of {_some(list(fewer))}: use more with "
            f"--brokers, or accept fewer replicas with --replication-factor {brokers}"
        )
    strict = [name for name, count in fewer.items() if count < _min_in_sync(settings.get(name, {}))]
    if strict:
        yield f"{_some(strict)} would have fewer replicas than {_MIN_IN_SYNC}: lower that setting with kafka-configs"
    if options.engine == KLAMM:
        tiered = [name for name, topic_settings in settings.items() if is_true(topic_settings.get(_TIERED))]
        if tiered:
            yield f"klamm has no tiered storage, and could not read the older records of {_some(tiered)}"


def _topics_with_fewer_replicas(plan: Plan) -> dict[str, int]:
    """Return the new number of replicas of each topic that loses some."""
    counts = {}
    for (topic, index), replicas in plan.moves.targets.items():
        if len(replicas) < len(plan.moves.assigned[topic, index]):
            counts[topic] = len(replicas)
    return counts


def _min_in_sync(topic_settings: Mapping[str, str]) -> int:
    return int(topic_settings.get(_MIN_IN_SYNC) or 1)


def _local_disks(plan: Plan, options: HandOverOptions) -> Iterator[str]:
    """Yield an obstacle for each local disk that is too small for the new nodes.

    The old nodes delete a partition only after it has moved, so the space that they use is not counted as free.
    """
    lacking, disks = bytes_to_copy(plan.moves.targets, plan.sizes), dict[int, tuple[str, list[int]]]()
    for node in plan.nodes:
        if node.log_dirs and node.address and (options.is_local or is_free(members.host_of(node.address), 0)):
            path = str(next(each for each in (node.log_dirs[0], *node.log_dirs[0].parents) if each.exists()))
            _, node_ids = disks.setdefault(os.stat(path).st_dev, (path, []))
            node_ids.append(node.node_id)
    for path, node_ids in disks.values():
        _, usable = disk_space(path)
        yield from _space(node_ids, lacking, usable, path)


def _space(node_ids: list[int], lacking: Mapping[int, int], usable: int, place: str) -> Iterator[str]:
    if (needed := sum(lacking.get(node_id, 0) for node_id in node_ids)) > usable:
        yield (
            f"{size_text(needed)} would move to {nodes_text(node_ids)}, but {place} has {size_text(usable)} free: make "
            "room, or choose another disk with --dir or log.dirs"
        )


def _foreign_reassignments(
    plan: Plan, settings: Mapping[int, Mapping[str, str]], is_throttled: bool
) -> Operation[list[str]]:
    """Return obstacles for reassignments and throttles that this hand-over did not start."""
    obstacles = []
    is_undoing = bool(features.leaving_ids(plan.defaults))
    if not is_undoing and (moving := (yield from topics.reassignment_targets())):
        names = [f"{topic}-{index}" for topic, index in moving]
        obstacles.append(f"a reassignment of {_some(names)} is in progress: wait for its end, or cancel it")
    if is_throttled:
        places = yield from throttle.throttled_topics(sorted({one.topic for one in plan.state.partitions}))
        places += [f"broker {node_id}" for node_id, each in settings.items() if any(map(each.get, throttle.RATES))]
        if places:
            obstacles.append(
                f"a replication throttle is set for {_some(places)}: remove it, or leave it as it is with --throttle 0"
            )
    return obstacles


def after_joining(plan: Plan, state: ClusterState, lacking: Mapping[int, int]) -> Operation[list[str]]:
    """Check the settings and disks of the running new brokers, and return the obstacles.

    The brokers are asked directly, because they might not be using the config files that this command wrote.
    """
    obstacles: list[str] = []
    model = next((node_id for node_id in members.serving_brokers(state) if node_id in plan.old), None)
    old: Mapping[str, str] = {}
    if model is not None:
        old = yield from settings_of(model)
    partition_counts = Counter(partition.topic for partition in state.partitions)
    files = {node.node_id: node.settings for node in plan.nodes}
    disks: dict[tuple[str, int], _Disk] = {}
    new_brokers = [node for node in state.nodes if node.node_id in plan.racks and BROKER in node.roles]
    for node in new_brokers:
        name = f"broker {node.node_id}"
        new = yield from settings_of(node.node_id)
        if old:
            obstacles += _changed_safety_settings(name, old, new, written=files.get(node.node_id, {}))
        obstacles += _wrong_partition_counts(name, new, partition_counts)
        if new.get(CORDONED) == "*" and node.node_id not in plan.own_cordons:
            obstacles.append(f"{name} accepts no partitions: delete its {CORDONED} with kafka-configs")
        usable_by_size = yield from _volumes(node.node_id)
        if usable_by_size:  # volumes of equal size on one host are assumed to be the same disk
            host, total_bytes = members.host_of(node.address), sum(usable_by_size.keys())
            disk = disks.setdefault((host, total_bytes), _Disk(host, sum(usable_by_size.values()), []))
            disk.node_ids.append(node.node_id)
    for disk in disks.values():
        obstacles += _space(disk.node_ids, lacking, disk.usable_bytes, f"the disk on {disk.host}")
    return obstacles


class _Disk(NamedTuple):
    """A disk, and the new brokers that share it."""

    host: str
    usable_bytes: int
    node_ids: list[int]


def _changed_safety_settings(
    broker: str, old: Mapping[str, str], new: Mapping[str, str], written: Mapping[str, str]
) -> Iterator[str]:
    """Yield an obstacle for each safety setting that has neither its old value, nor the one in the node's file."""
    for key in _SAFETY_SETTINGS:
        old_value, new_value = old.get(key, ""), new.get(key, "")
        written_value = written.get(key, old_value).replace(" ", "")
        if new_value not in (old_value, written_value):
            values = f"{new_value or 'no value'}, and the old ones have {old_value or 'no value'}"
            yield f"for {key}, {broker} has {values}: set it in its server.properties, and restart it"


def _wrong_partition_counts(broker: str, settings: Mapping[str, str], counts: Mapping[str, int]) -> Iterator[str]:
    for topic, key in INTERNAL_TOPICS.items():
        if topic in counts and settings.get(key) != str(counts[topic]):
            yield (
                f"{topic} has {counted(counts[topic], 'partition')}, but {broker} has {key}={settings.get(key)}, so it "
                f"would look for the wrong coordinators: set it to {counts[topic]}, and restart the broker"
            )


def _volumes(node_id: int) -> Operation[dict[int, int]]:
    """Return the usable bytes of each of a broker's volumes, by the volume's total size."""
    response: DescribeLogDirsResponse = yield Send(node_id, DescribeLogDirsRequest(topics=[]))
    check(response)
    return {row.total_bytes: row.usable_bytes for row in response.results if row.usable_bytes >= 0}


def _some(names: list[str]) -> str:
    more = f" and {len(names) - _NAMES_MAX:,} more" if len(names) > _NAMES_MAX else ""
    return ", ".join(sorted(names)[:_NAMES_MAX]) + more
