"""IncrementalAlterConfigs v0-1 (KIP-339): set, delete, append to or subtract from individual settings.

This broker validates broker settings first, and the controller applies the change. Log levels are changed locally.
"""

from __future__ import annotations

from collections import Counter

from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.kproto.request import RequestContext
from klamm.metadata.controller.config_changes import Alteration
from klamm.metadata.image.image import BROKER_RESOURCE
from klamm.runtime.steps import Pace, Work, in_parts
from klamm.server.broker import Broker
from klamm.server.config.broker_changes import BROKER_LOGGER_RESOURCE, alter_loggers, check_incremental
from klamm.server.config.config_requests import complete

_NAMES_PER_STEP = 1024
Result = IncrementalAlterConfigsResponse.AlterConfigsResourceResponse


def handle(
    broker: Broker, context: RequestContext, request: IncrementalAlterConfigsRequest
) -> Work[IncrementalAlterConfigsResponse]:
    answered: dict[int, Result] = {}
    counts: Counter[tuple[int, str]] = Counter()
    for part in in_parts(((r.resource_type, r.resource_name) for r in request.resources), _NAMES_PER_STEP):
        if counts:
            yield
        counts.update(part)
    pace = Pace(256)
    for i, resource in enumerate(request.resources):
        if pace.is_over():
            yield
        kind, name = resource.resource_type, resource.resource_name
        if kind not in (BROKER_RESOURCE, BROKER_LOGGER_RESOURCE) or counts[kind, name] > 1:
            continue
        changes = [Alteration(c.name, c.config_operation, c.value) for c in resource.configs]
        try:
            if kind == BROKER_RESOURCE:
                check_incremental(broker, name, changes)
                continue
            alter_loggers(broker, name, changes, request.validate_only)
            answered[i] = Result(error_code=0, error_message=None, resource_type=kind, resource_name=name)
        except KafkaError as error:
            answered[i] = Result(
                error_code=error.code, error_message=error.message, resource_type=kind, resource_name=name
            )
    response: IncrementalAlterConfigsResponse = yield from complete(broker, context, request, answered)
    return response
