"""Settings of topics and brokers of a running cluster: read and change them with Kafka's requests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from klamm.cli.connecting import ClusterClient
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse

TOPIC: Final = 2
BROKER: Final = 4
"""Resource types. A broker's name is its id, or empty for the default of all brokers."""
TOPIC_SOURCE: Final = 1
BROKER_SOURCE: Final = 2
BROKER_DEFAULT_SOURCE: Final = 3
DEFAULT_SOURCE: Final = 5

Setting = DescribeConfigsResponse.DescribeConfigsResult.DescribeConfigsResourceResult


def describe_settings(
    client: ClusterClient, resource_type: int, names: Iterable[str], *, with_synonyms: bool = False
) -> dict[str, list[Setting]]:
    """Resource -> its settings. Topics that do not exist are left out. Raises KafkaError."""
    resource = DescribeConfigsRequest.DescribeConfigsResource
    rows = [resource(resource_type=resource_type, resource_name=name, configuration_keys=None) for name in names]
    if not rows:
        return {}
    request = DescribeConfigsRequest(resources=rows, include_synonyms=with_synonyms)
    connection = _connection(client, resource_type, rows[0].resource_name)
    found = {}
    for result in connection.ask_newest(request, DescribeConfigsResponse).results:
        if result.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION:
            continue
        if result.error_code:
            raise KafkaError(result.error_code, result.error_message)
        found[result.resource_name] = list(result.configs)
    return found


def alter_settings(
    client: ClusterClient, resource_type: int, name: str, added: Mapping[str, str], deleted: Iterable[str]
) -> None:
    """Set and reset settings of one resource; the others stay. Raises KafkaError."""
    from klamm.kproto.messages.incremental_alter_configs import (
        IncrementalAlterConfigsRequest,
        IncrementalAlterConfigsResponse,
    )

    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [resource.AlterableConfig(name=key, config_operation=0, value=value) for key, value in added.items()]
    configs += [resource.AlterableConfig(name=key, config_operation=1, value=None) for key in deleted]
    row = resource(resource_type=resource_type, resource_name=name, configs=configs)
    request = IncrementalAlterConfigsRequest(resources=[row], validate_only=False)
    connection = _connection(client, resource_type, name)
    for result in connection.ask_newest(request, IncrementalAlterConfigsResponse).responses:
        if result.error_code:
            raise KafkaError(result.error_code, result.error_message)


def _connection(client: ClusterClient, resource_type: int, name: str) -> WireClient:
    """A broker serves requests for its own settings only."""
    return client.connection_to(int(name)) if resource_type == BROKER and name else client.first
