"""The `reset` control for Kafka, made of admin requests. Its steps follow those of `klamm.control.rollback.reset`."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client import acls, configs, groups, quotas, topics, users
from klamm.client.operation import FindCoordinators, Operation, Send, check
from klamm.control.call import ControlCall
from klamm.control.disruptions.nodes import end_outage_for_reset
from klamm.control.disruptions.recovery import keep_wider_failures
from klamm.control.errors import NotYet
from klamm.control.rollback.baseline import restore_features
from klamm.control.rollback.commit_fence import fence_commits
from klamm.control.rollback.deletion_report import report_deletion
from klamm.control.rollback.earlier_data import protect_earlier_data
from klamm.control.rollback.former_topics import describe_definitions
from klamm.control.rollback.hold import hold_requests, released_at_exit
from klamm.control.rollback.reset import held_for_members, topics_to_create
from klamm.control.rollback.transaction_fence import fenced_transactions
from klamm.control.seed import Seed
from klamm.control.topic_data.seeding import create_seed
from klamm.control.topic_data.topics import DeletedTopics
from klamm.engine.node_context import KafkaNodeContext, ask, remove_members
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_config_resources import ListConfigResourcesRequest
from klamm.kproto.messages.list_transactions import ListTransactionsRequest
from klamm.metadata.scram_keys import ITERATIONS_MIN
from klamm.presets.passwords import PUBLISHED
from klamm.presets.preset import SCRAM_MECHANISM
from klamm.runtime.entropy import SystemEntropy
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection

    from klamm.control import results
    from klamm.control.declarations import KeptKind
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

_CLIENT_METRICS: Final = 16
_OWN_SOURCES: Final = {_CLIENT_METRICS: 7, configs.GROUP: configs.GROUP_SOURCE}
"""Maps a config resource type to the DescribeConfigs source code of the configs that are set on the resource itself."""
_SWITCHED_OFF: Final = (errors.SECURITY_DISABLED, errors.DELEGATION_TOKEN_AUTH_DISABLED, errors.UNSUPPORTED_VERSION)
_OPEN_STATES: Final = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"]
_TRANSACTION_MS: Final = 1
_REJOIN_MS: Final = 6000
"""How long a reset waits for expelled members to rejoin.

It is a second more than Kafka's default heartbeat interval for consumer groups.
"""
_PARTS: Final = {"users": ("users", "tokens"), "acls": ("acls",), "quotas": ("quotas",), "settings": ("configs",)}
"""Maps each allowed item of the reset's `keep` argument to the fields of `_State` that it keeps."""


class _State(NamedTuple):
    """The cluster state that admin requests can change, except topics. Kafka hides the values of secret configs."""

    configs: Mapping[tuple[int, str], Mapping[str, str | None]]
    acls: set[acls.Acl]
    quotas: Mapping[frozenset[tuple[str, str | None]], Mapping[str, float]]
    users: set[tuple[str, str]]
    tokens: set[bytes]


class _Baseline:
    state: _State
    features: Mapping[str, int]
    log_levels: dict[int, dict[str, str | None]]
    """The level of each logger, by broker id."""
    has_users: bool
    """Whether the cluster has the SCRAM test users that the `secure` option creates.

    Their passwords are known, so a reset can recreate them.
    """


async def remember(call: ControlCall, *, has_users: bool) -> None:
    """Remember the cluster's state at startup.

    If `has_users` is set, first create the SCRAM test users of the `secure` option.
    """
    baseline = call.cluster.singleton(_Baseline)
    baseline.has_users = has_users
    if has_users:
        await _run(call, _create_users)
        await call.wait_for_metadata()
    baseline.state = await _run(call, _state)
    baseline.log_levels = {}
    for broker_id in [node.serving.node_id for node in call.brokers]:
        baseline.log_levels[broker_id] = await _run(call, partial(_log_levels, broker_id))
    baseline.features = await call.retry(lambda: call.brokers[0].call(KafkaNodeContext.feature_levels, ()))


async def reset(call: ControlCall, *, keep: Collection[KeptKind] | None, keep_topics: bool) -> results.Deletion:
    cluster = call.cluster
    baseline, seed = cluster.singleton(_Baseline), cluster.seed or Seed()
    deleted_topics: set[str] = set()
    aborted: set[str] = set()
    expelled: dict[str, list[str]] = {}
    await protect_earlier_data(call, keeps_topics=keep_topics)
    keep_wider_failures(call, "reset")
    await end_outage_for_reset(call)
    async with released_at_exit(call), fenced_transactions(call) as transactions:
        await hold_requests(call, None)
        await fence_commits(call, ())  # the proxy checks a commit when it arrives, not when the pause ends
        for forget in list(cluster.on_reset.values()):
            await forget(call)
        await call.wait_for_metadata()
        if "settings" not in (keep or ()):
            await call.retry(lambda: call.run_on_any_broker(restore_features, baseline.features))
            await _restore_log_levels(call, baseline)
        await _run(call, partial(_restore, baseline, keep or ()))
        await _run(call, partial(_abort_transactions, aborted))
        awaited = await call.retry(lambda: call.brokers[0].call(_awaited_topics, ()))
        wanted = await topics_to_create(call, seed, await _run(call, describe_definitions), keeps_topics=keep_topics)
        await _run(call, partial(_delete_topics, deleted_topics))
        cluster.singleton(DeletedTopics).names.update(deleted_topics)
        await call.wait_for_metadata()
        if wanted:
            await create_seed(Seed(wanted), call)
        if again := {name: count for name, count in awaited.items() if name not in {t.name for t in wanted}}:
            await _run(call, partial(_create_topics, again))
            await call.wait_for_metadata()
        await _run(call, partial(_dissolve_groups, expelled))
        if seed.groups:
            await create_seed(Seed(groups=seed.groups), call, keeps_settings="settings" in (keep or ()))
        await fence_commits(call, [(group_id, each) for group_id, ids in expelled.items() for each in ids])
        await transactions.reject(expelled)
        await hold_requests(call, held_for_members(seed))
        # As with klamm, a member that has not rejoined by this deadline is assumed to be gone or not polling.
        deadline_ms = cluster.clock.monotonic_ms() + _REJOIN_MS
        await _run(call, lambda: _check_back(expelled if cluster.clock.monotonic_ms() < deadline_ms else {}))
        await _run(call, partial(_delete_unused, [group_id for group_id, ids in expelled.items() if ids]))
        await transactions.end()
        if seed.records or seed.groups:  # a declared group is deleted if its members have not come back
            await create_seed(seed._replace(topics=()), call)
    return report_deletion(call, "reset", aborted=aborted, topics=deleted_topics, groups=expelled)


async def _run(call: ControlCall, operation: Any) -> Any:
    """Run `operation()` on a broker, retry it after retriable errors, and return its result."""
    return await call.retry(lambda: call.run_on_any_broker(_result, operation()))


def _result(context: NodeContext, operation: Operation[Any]) -> Work[Any]:
    return context.run(operation)


def _if_on(operation: Operation[Any]) -> Operation[Any]:
    """Run an operation, and return an empty result if it needs a feature that is disabled in the cluster."""
    try:
        return (yield from operation)
    except KafkaError as error:
        if error.code not in _SWITCHED_OFF:
            raise
        return ()


def _state() -> Operation[_State]:
    sources = {(configs.BROKER, ""): configs.BROKER_DEFAULT_SOURCE}
    sources |= {(configs.BROKER, str(each)): configs.BROKER_SOURCE for each in (yield FindCoordinators())}
    listed = yield from _if_on(ask(ListConfigResourcesRequest()))
    if listed:
        for row in listed.config_resources:
            if row.resource_type in _OWN_SOURCES:
                sources[row.resource_type, row.resource_name] = _OWN_SOURCES[row.resource_type]
    own = {}
    for (kind, name), source in sources.items():
        rows = (yield from configs.describe_configs(kind, [name]))[name]
        own[kind, name] = {row.name: row.value for row in rows if row.config_source == source}
    rates = [*(yield from quotas.list_quotas({})), *(yield from quotas.list_quotas({}, [quotas.IP]))]
    known = dict((yield from _if_on(users.list_users())))
    return _State(
        own,
        set((yield from _if_on(acls.list_acls([acls.Acl()])))),
        {frozenset(entity.items()): values for entity, values in rates},
        {(name, mechanism) for name, mechanisms in known.items() for mechanism in mechanisms},
        {bytes(token.hmac) for token in (yield from _if_on(users.list_tokens([])))},
    )


def _restore(baseline: _Baseline, keep: Collection[KeptKind]) -> Operation[None]:
    current = yield from _state()
    wanted = baseline.state._replace(**{name: getattr(current, name) for kind in keep for name in _PARTS[kind]})
    without_brokers = [(kind, name) for kind, name in wanted.configs if kind != configs.BROKER]
    for resource in {*current.configs, *without_brokers}:
        if changes := _changes(current.configs.get(resource, {}), wanted.configs.get(resource, {})):
            yield from configs.alter_configs(*resource, changes.items())
    for entity in {*current.quotas, *wanted.quotas}:
        if changes := _changes(current.quotas.get(entity, {}), wanted.quotas.get(entity, {})):
            yield from quotas.alter_quotas(dict(entity), changes)
    if current.acls - wanted.acls:
        yield from acls.delete_acls(current.acls - wanted.acls)
    if wanted.acls - current.acls:
        yield from acls.create_acls(wanted.acls - current.acls)
    for name, mechanism in current.users - wanted.users:
        yield from users.delete_password(name, mechanism)
    for hmac in current.tokens - wanted.tokens:
        try:
            yield from users.expire_token(hmac, -1)
        except KafkaError as error:
            if error.code != errors.DELEGATION_TOKEN_OWNER_MISMATCH:  # Kafka refuses even a super user
                raise
    if baseline.has_users and "users" not in keep:
        yield from _create_users()


def _changes(current: Mapping[str, Any], wanted: Mapping[str, Any]) -> dict[str, Any]:
    return {
        **{key: None for key in current if key not in wanted},
        **{k: v for k, v in wanted.items() if current.get(k) != v},
    }


def _log_levels(broker_id: int) -> Operation[dict[str, str | None]]:
    described = yield from configs.describe_configs(configs.BROKER_LOGGER, [str(broker_id)])
    return {row.name: row.value for row in described[str(broker_id)]}


async def _restore_log_levels(call: ControlCall, baseline: _Baseline) -> None:
    for broker_id in [node.serving.node_id for node in call.brokers]:
        await _run(call, partial(_restore_loggers, broker_id, baseline.log_levels[broker_id]))


def _restore_loggers(broker_id: int, wanted: Mapping[str, str | None]) -> Operation[None]:
    """Set a broker's loggers back to their levels at startup.

    Kafka lists only effective levels. So this restores a parent before it looks at its children, which may inherit from
    it. A logger that Kafka has created since startup should have the level of its closest ancestor.
    """
    current = yield from _log_levels(broker_id)
    for name in sorted(current, key=lambda name: (name != "root", name)):
        ancestor = name
        while ancestor not in wanted:
            ancestor = ancestor.rpartition(".")[0] or "root"
        if current[name] != wanted[ancestor]:
            yield from configs.alter_configs(configs.BROKER_LOGGER, str(broker_id), [(name, wanted[ancestor])])
            current = yield from _log_levels(broker_id)


def _create_users() -> Operation[None]:
    for name, password in PUBLISHED.items():
        yield from users.set_password(name, SCRAM_MECHANISM, password.encode(), SystemEntropy().uuid(), ITERATIONS_MIN)


def _abort_transactions(aborted: set[str]) -> Operation[None]:
    """Abort each open transaction by initializing a new producer with its transactional id."""
    pending = []
    for broker_id in (yield FindCoordinators()):
        response = yield Send(broker_id, ListTransactionsRequest(state_filters=_OPEN_STATES, producer_id_filters=[]))
        check(response)
        for row in response.transaction_states:
            pending.append(row.transactional_id)
            if row.transaction_state == "Ongoing":
                aborted.add(row.transactional_id)
                fencing = InitProducerIdRequest(transactional_id=pending[-1], transaction_timeout_ms=_TRANSACTION_MS)
                yield Send(broker_id, fencing)
    if pending:
        raise NotYet(f"the transaction of {pending[0]} has not ended")


def _delete_topics(deleted: set[str]) -> Operation[None]:
    if names := [topic.name for topic in (yield from topics.list_topics()) if not topic.is_internal]:
        deleted.update(names)
        yield from topics.delete_topics(names, if_exists=True)


def _awaited_topics(context: KafkaNodeContext) -> Work[dict[str, int]]:
    """Return the partition counts of the topics that connected consumers would auto-create again at once.

    Kafka's first Metadata response would lack such a topic, and aiokafka would then stay without partitions. So the
    reset creates these topics itself. klamm's broker achieves the same by creating them before it responds.
    """
    node_id, name = str(context.node_id), "auto.create.topics.enable"
    settings = (yield from context.run(configs.describe_configs(configs.BROKER, [node_id])))[node_id]
    requested, counts = context.auto_created_topics(), dict[str, int]()
    if not requested or not any(row.name == name and row.value == "true" for row in settings):
        return counts
    for listed in (yield from context.run(groups.list_groups())):
        with _unless_gone_or_in_use():
            for topic, index in (yield from context.subscribed(listed.group_id)):
                if topic in requested:
                    counts[topic] = max(counts.get(topic, 0), index + 1)
    return counts


def _create_topics(counts: Mapping[str, int]) -> Operation[None]:
    for name, count in counts.items():
        try:
            yield from topics.create_topic(name, partitions=count, replication_factor=-1)
        except KafkaError as error:
            if error.code != errors.TOPIC_ALREADY_EXISTS:
                raise


def _dissolve_groups(expelled: dict[str, list[str]]) -> Operation[None]:
    """Remove the members of each group that is not in `expelled` yet, and store the group's member ids in `expelled`.

    Empty groups are deleted. A group that had members is not deleted yet, because a KIP-848 consumer treats
    GROUP_ID_NOT_FOUND in a heartbeat response as fatal. The group's offsets have already been deleted with their
    topics.
    """
    for listed in (yield from groups.list_groups()):
        if listed.group_id not in expelled:
            with _unless_gone_or_in_use():
                group = yield from groups.describe_group(listed.group_id)
                yield from remove_members(group, group.members)
                if not group.members:
                    yield from groups.delete_group(group.group_id)
                expelled[listed.group_id] = [member.member_id for member in group.members]


def _delete_unused(group_ids: Collection[str]) -> Operation[None]:
    """Delete the groups that no member has rejoined."""
    for group_id in group_ids:
        with _unless_gone_or_in_use():
            yield from groups.delete_group(group_id)


@contextlib.contextmanager
def _unless_gone_or_in_use() -> Iterator[None]:
    try:
        yield
    except KafkaError as error:
        if error.code not in (errors.GROUP_ID_NOT_FOUND, errors.NON_EMPTY_GROUP):
            raise


def _check_back(expelled: Mapping[str, Collection[str]]) -> Operation[None]:
    """Raise NotYet until the expelled members have rejoined.

    The reset waits for this because the members keep reading from their old positions until they rejoin.
    """
    for group_id, member_ids in expelled.items():
        members: list[groups.Member] = []
        with contextlib.suppress(KafkaError):
            members = (yield from groups.describe_group(group_id)).members if member_ids else []
        if len(members) < len(member_ids):
            raise NotYet(f"a member of group {group_id} has not joined again since it was expelled")
