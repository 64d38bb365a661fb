"""ListConfigResources v0-1 (KIP-1142): list the resources that have or can have settings.

v0 was called ListClientMetricsResources (KIP-1000) and lists only client metrics subscriptions. v1 takes the resource
types to list.
"""

from __future__ import annotations

from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.list_config_resources import ListConfigResourcesRequest, ListConfigResourcesResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.image.image import BROKER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from klamm.runtime.steps import Work, in_parts
from klamm.server.broker import Broker
from klamm.server.config.broker_changes import BROKER_LOGGER_RESOURCE

_RESOURCES_PER_STEP: Final = 256
_ALL: Final = (TOPIC_RESOURCE, BROKER_RESOURCE, BROKER_LOGGER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE)


def handle(
    broker: Broker, context: RequestContext, request: ListConfigResourcesRequest
) -> Work[ListConfigResourcesResponse]:
    if context.api_version == 0:
        types = [CLIENT_METRICS_RESOURCE]
    else:
        types = list(dict.fromkeys(request.resource_types)) or list(_ALL)
    if any(kind not in _ALL for kind in types):
        raise KafkaError(errors.UNSUPPORTED_VERSION)
    image = broker.metadata.image
    resources: list[tuple[int, str]] = []
    for kind in types:
        if kind == TOPIC_RESOURCE:
            resources += [(kind, name) for name in image.topics.by_name]
        elif kind in (BROKER_RESOURCE, BROKER_LOGGER_RESOURCE):
            resources += [(kind, str(broker_id)) for broker_id in image.cluster.brokers]
        else:
            resources += [(kind, name) for resource, name in image.configs if resource == kind]
    row = ListConfigResourcesResponse.ConfigResource
    response = ListConfigResourcesResponse(error_code=errors.NONE, config_resources=[])
    for part in in_parts(resources, _RESOURCES_PER_STEP):
        if response.config_resources:
            yield
        response.config_resources += [row(resource_name=name, resource_type=kind) for kind, name in part]
    return response
