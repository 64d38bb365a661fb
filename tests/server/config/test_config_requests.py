"""Config changes that a broker handles without the controller."""

from __future__ import annotations

from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.runtime.steps import do_at_once
from klamm.server.broker import Broker
from klamm.server.config.broker_changes import BROKER_LOGGER_RESOURCE
from klamm.server.config.config_requests import complete
from klamm.server.handlers.incremental_alter_configs import Result

Resource = IncrementalAlterConfigsRequest.AlterConfigsResource


def test_results_of_the_broker_need_no_controller() -> None:
    """Log levels are set already, so the response must not be an error without a controller."""
    resources = [Resource(resource_type=BROKER_LOGGER_RESOURCE, resource_name="1", configs=[])]
    request = IncrementalAlterConfigsRequest(resources=resources, validate_only=False)
    settled = Result(error_code=0, resource_type=BROKER_LOGGER_RESOURCE, resource_name="1")
    without_controller = Broker()
    assert do_at_once(complete(without_controller, None, request, {0: settled})).responses == [settled]
