"""AlterConfigs v0-2 (KIP-133): replace all settings of a resource. IncrementalAlterConfigs supersedes this API.

This broker validates broker settings first, and the controller applies the change. This API cannot change loggers.
"""

from __future__ import annotations

from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_configs import AlterConfigsRequest, AlterConfigsResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.controller.config_changes import SET, Alteration
from klamm.metadata.image.image import BROKER_RESOURCE
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker
from klamm.server.config.broker_changes import check_replacement
from klamm.server.config.config_requests import complete

Result = AlterConfigsResponse.AlterConfigsResourceResponse


def handle(broker: Broker, context: RequestContext, request: AlterConfigsRequest) -> Work[AlterConfigsResponse]:
    answered: dict[int, Result] = {}
    pace = Pace(256)
    for i, resource in enumerate(request.resources):
        if pace.is_over():
            yield
        if resource.resource_type != BROKER_RESOURCE:
            continue
        try:
            changes = [Alteration(c.name, SET, c.value) for c in resource.configs]
            check_replacement(broker, resource.resource_name, changes)
        except KafkaError as error:
            answered[i] = Result(
                error_code=error.code,
                error_message=error.message,
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
            )
    response: AlterConfigsResponse = yield from complete(broker, context, request, answered)
    return response
