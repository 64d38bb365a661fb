"""Reads and changes the configs of topics, brokers and groups."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.kproto import errors
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest

TOPIC: Final = 2
BROKER: Final = 4
BROKER_LOGGER: Final = 8
GROUP: Final = 32
"""Config resource types. A broker's resource name is its id, or "" for the cluster-wide defaults."""
SOURCES: Final = {
    1: "DYNAMIC_TOPIC_CONFIG",
    2: "DYNAMIC_BROKER_CONFIG",
    3: "DYNAMIC_DEFAULT_BROKER_CONFIG",
    4: "STATIC_BROKER_CONFIG",
    5: "DEFAULT_CONFIG",
    6: "DYNAMIC_BROKER_LOGGER_CONFIG",
    8: "DYNAMIC_GROUP_CONFIG",
}
"""Kafka's names for the config sources, by protocol code."""
TOPIC_SOURCE, BROKER_SOURCE, BROKER_DEFAULT_SOURCE, DEFAULT_SOURCE = 1, 2, 3, 5
GROUP_SOURCE: Final = 8
_SET, _DELETE = 0, 1

Setting = DescribeConfigsResponse.DescribeConfigsResult.DescribeConfigsResourceResult


def describe_configs(
    resource_type: int, names: Iterable[str], *, with_synonyms: bool = False, keys: Iterable[str] = ()
) -> Operation[dict[str, list[Setting]]]:
    """Return the configs of several topics or of one broker, by resource name. Nonexistent topics are omitted.

    If `keys` is not empty, only those configs are returned.
    """
    resource, only = DescribeConfigsRequest.DescribeConfigsResource, list(keys) or None
    rows = [resource(resource_type=resource_type, resource_name=name, configuration_keys=only) for name in names]
    if not rows:
        return {}
    request = DescribeConfigsRequest(resources=rows, include_synonyms=with_synonyms)
    response = yield Send(_destination(resource_type, rows[0].resource_name), request)
    results = [result for result in response.results if result.error_code != errors.UNKNOWN_TOPIC_OR_PARTITION]
    check(*results)
    return {result.resource_name: list(result.configs) for result in results}


def configured_groups() -> Operation[list[str]]:
    """Return the ids of the groups that have configs, whether or not they exist. Needs Kafka 4.1."""
    from klamm.kproto.messages.list_config_resources import ListConfigResourcesRequest

    response = yield Send(ANY_BROKER, ListConfigResourcesRequest(resource_types=[GROUP]))
    check(response)
    return [row.resource_name for row in response.config_resources]


def value_of(resource_type: int, name: str, key: str) -> Operation[str]:
    """Return the effective value of one config, or "" if it has none."""
    described = yield from describe_configs(resource_type, [name], keys=[key])
    return next((row.value or "" for row in described.get(name, ()) if row.name == key), "")


def alter_configs(
    resource_type: int, name: str, changes: Iterable[tuple[str, str | None]], *, validate_only: bool = False
) -> Operation[None]:
    """Atomically change some configs of one resource (IncrementalAlterConfigs). The value None deletes a config."""
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [
        resource.AlterableConfig(name=key, config_operation=_DELETE if value is None else _SET, value=value)
        for key, value in changes
    ]
    row = resource(resource_type=resource_type, resource_name=name, configs=configs)
    request = IncrementalAlterConfigsRequest(resources=[row], validate_only=validate_only)
    check(*(yield Send(_destination(resource_type, name), request)).responses)


def _destination(resource_type: int, name: str) -> int:
    """Return the broker to send the request to. A broker's own configs are only served by that broker."""
    return int(name) if resource_type in (BROKER, BROKER_LOGGER) and name else ANY_BROKER
