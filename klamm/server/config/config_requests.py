"""Forwards config changes to the controller, for both AlterConfigs and IncrementalAlterConfigs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from klamm.client.channel import response_class
from klamm.metadata.image.image import BROKER_RESOURCE
from klamm.runtime.steps import Pace, Work
from klamm.server.config.config_rules import KINDS
from klamm.server.config.no_effect import warn_of_change
from klamm.server.network.forwarding import forward

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker


def complete(broker: Broker, context: RequestContext, request: Any, results: Mapping[int, Any]) -> Work[Any]:
    """Forward the remaining resources of `request` to the controller, and return the complete response.

    `results` holds the results of the resources that this broker has already handled itself, by resource index. All
    other resources are forwarded. A warning is logged for changed settings that have no effect.
    """
    if results:
        rest = [resource for i, resource in enumerate(request.resources) if i not in results]
        if not rest:  # no controller is needed
            return response_class(type(request).__schema__.key)(responses=list(results.values()))
        response = yield from _send(broker, context, type(request)(resources=rest, validate_only=request.validate_only))
        others = iter(response.responses)
        response.responses = [results.get(i) or next(others) for i in range(len(request.resources))]
    else:
        response = yield from _send(broker, context, request)
    if not request.validate_only:
        pace = Pace(16)
        for resource, result in zip(request.resources, response.responses, strict=True):
            if pace.is_over():
                yield
            if not result.error_code and resource.resource_type in KINDS:
                changes = {config.name: config.value for config in resource.configs}
                warn_of_change(KINDS[resource.resource_type], resource.resource_name, changes)
    return response


def _send(broker: Broker, context: RequestContext, request: Any) -> Work[Any]:
    """Send a config change to the controller, wrapping it in an Envelope only if that affects the response.

    An Envelope is used in two cases:

    - The request changes broker settings. Controllers accept some of these only in an Envelope, which proves that a
      broker has validated them.
    - The request has an unknown resource type. The error message for that would differ without an Envelope.
    """
    if any(each.resource_type == BROKER_RESOURCE or each.resource_type not in KINDS for each in request.resources):
        return (yield from forward(broker, context, request))
    return (yield broker.controller.send(request))
