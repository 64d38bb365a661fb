"""Validates the settings that a resource would have after AlterConfigs or IncrementalAlterConfigs.

There are two checks. The broker that receives the request responds with INVALID_REQUEST if a setting cannot be changed
at run time. The controller responds with INVALID_CONFIG if a setting is invalid.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.controller.config_changes import parse_node_id
from klamm.metadata.hash_order import in_hash_order
from klamm.server.config.definitions import (
    BROKER,
    BROKER_QUOTA,
    CLIENT_METRICS,
    GROUP,
    TOPIC,
    Kind,
    broker_key,
    definitions,
    is_dynamic,
    listener_base_name,
)
from klamm.server.config.keys import LIST, PER_BROKER
from klamm.server.config.layers import Layers
from klamm.server.config.resource_rules import check_client_metrics, check_group, check_topic
from klamm.server.config.values import ConfigError, parse, split_list

# Listener-prefixed keys that may also be set as a cluster-wide default.
_CLUSTER_LEVEL_LISTENER_KEYS: Final = frozenset(
    {"max.connections", "max.connection.creation.rate", "num.network.threads"}
)
# Kafka can update these keys dynamically only if they have a listener prefix.
_LISTENER_ONLY_KEYS: Final = frozenset(
    {
        "ssl.keystore.type",
        "ssl.keystore.location",
        "ssl.keystore.password",
        "ssl.key.password",
        "ssl.keystore.key",
        "ssl.keystore.certificate.chain",
        "ssl.truststore.type",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "ssl.truststore.certificates",
    }
)


def check_settings(kind: Kind, resource_name: str, layers: Layers, settings: Mapping[str, str]) -> None:
    """Validate `settings`, the complete settings of a resource after a change.

    `layers.resource` holds the current settings. Raises KafkaError with the error code for the controller's response.
    """
    if kind == TOPIC:
        check_topic(layers._replace(resource=settings), layers.resource)
    elif kind == GROUP:
        if not resource_name:
            raise KafkaError(errors.INVALID_REQUEST, "Default group resources are not allowed.")
        check_group(layers._replace(resource=settings))
    elif kind == CLIENT_METRICS:
        check_client_metrics(resource_name, settings)
    elif kind == BROKER:
        check_broker_name(resource_name)


def check_broker_name(name: str) -> None:
    """Check the name of a broker config resource, which must be a node id, or empty for all brokers.

    Raises KafkaError (INVALID_REQUEST) for any other name.
    """
    if not name:
        return
    node_id = parse_node_id(name)
    if node_id is None:
        raise KafkaError(errors.INVALID_REQUEST, "Unable to parse broker name as a base 10 number.")
    if node_id < 0:
        raise KafkaError(errors.INVALID_REQUEST, "Invalid negative broker ID.")


def check_dynamic_broker_settings(settings: Mapping[str, str], *, per_broker: bool) -> None:
    """Raise KafkaError (INVALID_REQUEST) for settings that are invalid or cannot be changed on a running broker.

    `per_broker` is true for the settings of one broker, and false for the cluster-wide defaults. Names that Kafka does
    not define are accepted, because plugins may use them.
    """
    keys = {name: key for name in settings if (key := broker_key(name)) is not None}
    fixed = [name for name in keys if listener_base_name(name) is None and not is_dynamic(name)]
    _refuse(fixed, "Cannot update these configs dynamically")
    _refuse(
        [name for name in keys if name in _LISTENER_ONLY_KEYS],
        "These security configs can be dynamically updated only per-listener using the listener prefix",
    )
    for name, key in keys.items():
        if not is_dynamic(key.name):
            continue
        entries = split_list(settings[name]) if key.type == LIST else ()
        if len(set(entries)) < len(entries):
            raise KafkaError(errors.INVALID_REQUEST, f"Configuration '{key.name}' values must not be duplicated.")
        try:
            parse(key, settings[name])
        except ConfigError as error:
            raise KafkaError(errors.INVALID_REQUEST, error.sent) from None
    if not per_broker:
        _refuse(
            [name for name in keys if _is_per_broker(name, listener_base_name(name))],
            "Cannot update these configs at default cluster level, broker id must be specified",
        )


def _refuse(names: Sequence[str], reason: str) -> None:
    if names:
        raise KafkaError(errors.INVALID_REQUEST, f"{reason}: [{', '.join(in_hash_order(names))}]")


def _is_per_broker(name: str, base: str | None) -> bool:
    if base is not None:
        return base not in _CLUSTER_LEVEL_LISTENER_KEYS
    return name not in definitions(BROKER_QUOTA) and definitions(BROKER)[name].update_mode == PER_BROKER
