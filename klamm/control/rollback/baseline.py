"""Remembers the cluster's metadata at startup, and restores it during a reset.

This covers settings, ACLs, quotas, SCRAM users, delegation tokens and feature levels. Of the topics' settings it covers
only those of the internal topics, because a reset deletes all other topics.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.control.errors import NotYet
from klamm.control.node_context import per_engine
from klamm.kproto.formats import metadata_records as m
from klamm.metadata.image.image import EMPTY, TOPIC_RESOURCE, MetadataImage
from klamm.runtime.steps import Work, in_parts, waited
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.declarations import KeptKind
    from klamm.control.node_context import NodeContext
    from klamm.kproto.schema import Message

_PARTS: Final[Mapping[KeptKind, tuple[str, ...]]] = {
    "users": ("scram_credentials", "delegation_tokens"),
    "acls": ("acls",),
    "quotas": ("client_quotas",),
    "settings": ("configs",),
}
"""The `MetadataImage` fields that belong to each kind of metadata that a reset can keep."""
_RECORDS_PER_BATCH = 1000


class Baseline:
    """Holds the metadata image from startup, without its brokers and topics."""

    image = EMPTY


async def remember_metadata(call: ControlCall) -> None:
    call.cluster.singleton(Baseline).image = max(
        await call.run_on_brokers(_without_topics), key=lambda image: image.offset
    )


def _without_topics(context: NodeContext) -> MetadataImage:
    image = context.broker.metadata.image
    configs = {(kind, name): values for (kind, name), values in image.configs.items() if kind != TOPIC_RESOURCE}
    for name in sorted(INTERNAL_TOPICS):
        if name in image.topics.by_name:
            configs[TOPIC_RESOURCE, name] = image.config(TOPIC_RESOURCE, name)
        else:
            configs[TOPIC_RESOURCE, name] = dict(context.broker.topics.internal_configs(name))
    return image._replace(cluster=EMPTY.cluster, topics=EMPTY.topics, configs=configs)


async def restore_metadata(call: ControlCall, baseline: Baseline, keep: Collection[KeptKind]) -> None:
    topics = call.cluster.seed.topics if call.cluster.seed else ()
    declared = {(TOPIC_RESOURCE, topic.name): topic.config for topic in topics if topic.name in INTERNAL_TOPICS}
    wanted = baseline.image._replace(configs={**baseline.image.configs, **declared})

    async def attempt() -> None:
        if not any([await call.run_on(node, _restore, wanted, keep) for node in call.available]):
            raise NotYet("the cluster has no active controller: a majority of the controllers must be running")

    if "settings" not in keep:
        await call.retry(lambda: call.run_on_any_broker(restore_features, baseline.image.features))
    await call.retry(attempt)


@per_engine(lambda engine: engine.feature_levels)
def _feature_levels(context: NodeContext) -> Work[Mapping[str, int]]:
    yield from ()
    return context.broker.metadata.image.features


def restore_features(context: NodeContext, levels: Mapping[str, int]) -> Work[None]:
    """Set the feature levels back to `levels`, except metadata.version and kraft.version, which cannot be lowered."""
    from klamm.metadata.features import KRAFT_VERSION, METADATA_VERSION

    current = yield from _feature_levels(context)
    changed = {name for name in {*current, *levels} if current.get(name) != levels.get(name)} - {
        METADATA_VERSION,
        KRAFT_VERSION,
    }
    if changed:
        from klamm.client.operation import TIMEOUT_MS, check
        from klamm.client.routing import send_to_controller
        from klamm.kproto.messages.update_features import UpdateFeaturesRequest

        rows = [
            UpdateFeaturesRequest.FeatureUpdateKey(
                feature=name,
                max_version_level=levels.get(name, 0),
                upgrade_type=1 if levels.get(name, 0) > current.get(name, 0) else 3,
            )
            for name in sorted(changed)
        ]
        request = UpdateFeaturesRequest(timeout_ms=TIMEOUT_MS, feature_updates=rows)
        check(*(yield from context.run(send_to_controller(request, lambda response: [response]))))


def _restore(context: NodeContext, wanted: MetadataImage, keep: Collection[KeptKind]) -> Work[bool]:
    """If this node is the active controller, write the records that restore `wanted`, and return True.

    Admin requests could not do this, because recreating a SCRAM user needs the password.
    """
    from klamm.log.state_machine import Decision

    metadata = context.broker.metadata
    if not metadata.is_active:
        return False
    wanted = wanted._replace(**{name: getattr(metadata.image, name) for kind in keep for name in _PARTS[kind]})
    for records in in_parts(list(_changes(metadata.image, wanted)), _RECORDS_PER_BATCH):
        yield from waited(metadata.execute(lambda: Decision(None, records)))  # noqa: B023  # awaited here
    return True


def _changes(current: MetadataImage, wanted: MetadataImage) -> Iterator[Message]:
    for kind, resource in {**current.configs, **wanted.configs}:
        is_internal_topic = resource in INTERNAL_TOPICS and resource in current.topics.by_name
        if kind != TOPIC_RESOURCE or is_internal_topic:
            for name, value in _different(current.config(kind, resource), wanted.config(kind, resource)):
                yield m.ConfigRecord(resource_type=kind, resource_name=resource, name=name, value=value)
    for entity in {**current.client_quotas, **wanted.client_quotas}:
        rows = [m.ClientQuotaRecord.EntityData(entity_type=kind, entity_name=name) for kind, name in entity]
        for key, rate in _different(current.client_quotas.get(entity, {}), wanted.client_quotas.get(entity, {})):
            yield m.ClientQuotaRecord(entity=rows, key=key, value=rate or 0.0, remove=rate is None)
    for (mechanism, name), user in _different(current.scram_credentials, wanted.scram_credentials):
        yield user or m.RemoveUserScramCredentialRecord(name=name, mechanism=mechanism)
    for acl_id, acl in _different(current.acls, wanted.acls):
        yield acl or m.RemoveAccessControlEntryRecord(id=acl_id)
    for token_id, token in _different(current.delegation_tokens, wanted.delegation_tokens):
        yield token or m.RemoveDelegationTokenRecord(token_id=token_id)


def _different(current: Mapping[Any, Any], wanted: Mapping[Any, Any]) -> list[tuple[Any, Any]]:
    """Return (key, wanted value) for each key whose value differs. The value is None if the key must be removed."""
    return [(key, wanted.get(key)) for key in {**current, **wanted} if current.get(key) != wanted.get(key)]
