"""Derives the new nodes' settings from the old brokers' effective configs.

Settings that the new engine does not support are left out.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from klamm.client import configs
from klamm.client.cluster import ClusterState
from klamm.engine.releases import numbers_of
from klamm.handover.node_access import hidden_values
from klamm.handover.options import KAFKA, KLAMM, HandOverOptions, TargetCluster
from klamm.handover.releases import first_release
from klamm.kproto.release import KAFKA_RELEASE
from klamm.server.config import no_effect, third_party
from klamm.server.config.authorizer_settings import ACL_AUTHORIZERS, CLASS_NAME, STANDARD_AUTHORIZER
from klamm.server.config.definitions import BROKER, BROKER_QUOTA, definitions
from klamm.server.config.keys import Required
from klamm.server.config.listener_settings import prefixed_key
from klamm.server.config.sources.environment import JAAS_FILE
from klamm.server.config.sources.local_cluster import AUTO_JOIN
from klamm.server.config.unsupported import refusals
from klamm.server.config.values import render, split_list

Settings = dict[str, str]

NODE_IDENTITY: Final = frozenset({
    "process.roles", "node.id", "broker.id", "listeners", "advertised.listeners", "log.dirs", "log.dir",
    "metadata.log.dir", "cordoned.log.dirs", "controller.quorum.voters", "controller.quorum.bootstrap.servers",
    AUTO_JOIN,
})  # fmt: skip
"""Settings for a node's identity and location, which a new node must not inherit."""
INTERNAL_TOPICS: Final = {
    "__consumer_offsets": "offsets.topic.num.partitions",
    "__transaction_state": "transaction.state.log.num.partitions",
    "__share_group_state": "share.coordinator.state.topic.num.partitions",
}
_MUST_AGREE: Final = re.compile(
    r"log\.retention\.(ms|minutes|hours|bytes)|log\.cleanup\.policy|offsets\.retention\.minutes|authorizer\.class\.name"
    r"|(.*\.)?ssl\.client\.auth|.*\.num\.partitions"
)
"""Matches the settings that must be equal on all brokers.

If they differed, a partition that moves could lose records or access control.
"""
_DELAY: Final = "group.initial.rebalance.delay.ms"
_STATIC_SOURCE: Final = 4


def inherited(
    described: Mapping[int, Sequence[configs.Setting]],
    state: ClusterState,
    options: HandOverOptions,
    target: TargetCluster,
) -> dict[int, Settings]:
    """Return the settings that a new node inherits from each old broker, by broker id.

    `described` has the DescribeConfigs results, with synonyms. The settings in `NODE_IDENTITY` are returned unchanged.
    """
    counts = Counter(partition.topic for partition in state.partitions)
    # Coordinators are chosen by the configured partition count, so the setting must match the existing topic.
    actual = {name: str(counts[topic]) for topic, name in INTERNAL_TOPICS.items() if topic in counts}
    result = {}
    for node_id, entries in described.items():
        own = _own(node_id, entries, options, target)
        # Keep the settings that klamm refuses to start with: they configure security plugins of a Kafka node.
        needed = {each.name for each in refusals({name: text or "" for name, text in own.items()})}
        own = {name: text for name, text in own.items() if name in needed or _is_wanted(name, text, options, target)}
        shown = {name: text for name, text in own.items() if text is not None}
        settings = shown | hidden_values(sorted(own.keys() - shown.keys()), shown, options, target) | actual
        if settings.get(CLASS_NAME) in ACL_AUTHORIZERS:
            settings[CLASS_NAME] = STANDARD_AUTHORIZER
        result[node_id] = dict(sorted(_with_absolute_paths(settings, options, target).items()))
    _compare(result, options, target)
    first = next(iter(result.values()))
    if options.engine == KLAMM:
        for sentence in no_effect.warnings(first):
            target.note(f"in klamm, {sentence}")
    if options.engine == KAFKA and options.overrides.get(_DELAY, first.get(_DELAY)) == "0":
        target.note(f"groups still start without Kafka's delay of 3 s ({_DELAY}=0), as in the test profile")
        target.note("Kafka has no klamm.lenient: clients must retry their first request for a new topic or group")
    return result


def _own(
    node_id: int, entries: Sequence[configs.Setting], options: HandOverOptions, target: TargetCluster
) -> dict[str, str | None]:
    """Return a broker's static and per-broker dynamic configs, with None for hidden values.

    Cluster-wide dynamic defaults are left out, because they stay in the metadata log.
    """
    own: dict[str, str | None] = {}
    for entry in entries:
        layers = {each.source: each.value for each in reversed(entry.synonyms) if each.name == entry.name}
        key = definitions(BROKER).get(entry.name)
        if configs.BROKER_SOURCE in layers:
            own[entry.name] = layers[configs.BROKER_SOURCE]
            if layers.get(configs.BROKER_DEFAULT_SOURCE, own[entry.name]) != own[entry.name]:
                target.refuse(
                    f"broker {node_id} has its own dynamic {entry.name}, and the dynamic default of all brokers would "
                    "override it on a new node: delete one of the two with kafka-configs"
                )
            elif entry.is_sensitive and entry.name not in options.overrides:
                target.refuse(
                    f"{entry.name} of broker {node_id} is a dynamic secret: use --override {entry.name}=VALUE"
                )
        elif _STATIC_SOURCE in layers:
            own[entry.name] = layers[_STATIC_SOURCE]
        elif key is not None and not isinstance(key.default, Required) and entry.name not in NODE_IDENTITY:
            default = layers.get(configs.DEFAULT_SOURCE)
            if default and default != render(key.default, key.type):  # an older Kafka release's default
                own[entry.name] = default
    return own


def _is_wanted(name: str, text: str | None, options: HandOverOptions, target: TargetCluster) -> bool:
    """Return whether the new nodes inherit this setting. If not, add a note with the reason."""
    if name in NODE_IDENTITY:
        return True
    reason = _why_unsupported(name, text, options, target) or _why_plugin_stays(name, text, options)
    if reason and name not in options.overrides:
        target.note(f"{name} stays behind: {reason}")
    return not reason


def _why_unsupported(name: str, text: str | None, options: HandOverOptions, target: TargetCluster) -> str:
    """Return why the new nodes cannot have this setting in their files, or "" if they can."""
    if name in definitions(BROKER_QUOTA):
        return "it can only be set dynamically"
    is_third_party = prefixed_key(name) is None and third_party.warning_for(name) != ""
    if is_third_party:
        if options.engine == KLAMM or name not in options.old_settings:
            return f"it is not a setting of Kafka {KAFKA_RELEASE}"
        return ""
    if options.engine != KAFKA:
        return ""
    since = first_release(name, text)
    if since is None:
        return ""
    if options.release is None:
        target.note(f"{name} needs Kafka {since} or later; --kafka-release names the release of the new nodes")
    elif numbers_of(options.release) < numbers_of(since):
        return f"it needs Kafka {since} or later"
    return ""


def _why_plugin_stays(name: str, text: str | None, options: HandOverOptions) -> str:
    if options.engine == KAFKA and name != CLASS_NAME and _names_plugin(name, text or ""):
        return f"Kafka does not start without the class {text}; if it has the class, use --override"
    return ""


def _names_plugin(name: str, text: str) -> bool:
    is_class = re.search(r"class(\.name)?$|\.reporters$", name) is not None
    return is_class and any(not each.startswith(("org.apache.kafka.", "kafka.")) for each in split_list(text))


def _with_absolute_paths(settings: Settings, options: HandOverOptions, target: TargetCluster) -> Settings:
    """Make key store and JAAS paths absolute, and check that the files exist if the new nodes run on this machine."""
    result = dict(settings)
    for name, path in settings.items():
        if (
            not name.endswith(("store.location", JAAS_FILE))
            or not path
            or path.startswith("file:")
            or name in options.overrides
        ):
            continue
        result[name] = os.path.abspath(path)
        if options.hosts and not options.is_local:
            target.note(
                f"each new node needs the file {result[name]} ({name}); certificates must be valid for its host"
            )
        elif not os.path.isfile(path):
            target.refuse(f"{name} is {path}, and there is no such file here: use --override {name}=FILE")
    return result


def _compare(settings: Mapping[int, Settings], options: HandOverOptions, target: TargetCluster) -> None:
    """Add a note or an obstacle for each setting that differs between the old brokers."""
    for name in sorted(
        {name for each in settings.values() for name in each} - NODE_IDENTITY - options.overrides.keys()
    ):
        values = {node_id: each.get(name, "the default") for node_id, each in settings.items()}
        if len(set(values.values())) > 1:
            listed = ", ".join(f"{text} on {node_id}" for node_id, text in values.items())
            key = prefixed_key(name)
            start = f"{name} differs between the brokers" + ("" if key is None or key.is_sensitive else f" ({listed})")
            if _MUST_AGREE.fullmatch(name):
                target.refuse(f"{start}: choose one value with --override {name}=VALUE")
            else:
                target.note(f"{start}: the new brokers get the values in the same order")
