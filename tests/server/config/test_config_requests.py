"""Config changes that a broker handles without the controller, or sends on to it."""

from __future__ import annotations

import pytest

from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.runtime.steps import run_to_completion
from klamm.server.broker import Broker
from klamm.server.config.broker_changes import BROKER_LOGGER_RESOURCE
from klamm.server.config.config_requests import complete
from klamm.server.handlers.incremental_alter_configs import Result
from tests.server.config.quiet_world import run
from tests.sim.machines.cluster import BROKER, COMBINED

Resource = IncrementalAlterConfigsRequest.AlterConfigsResource


def test_results_of_the_broker_need_no_controller() -> None:
    """The log levels have already been changed, so the response must succeed even without a controller."""
    resources = [Resource(resource_type=BROKER_LOGGER_RESOURCE, resource_name="1", configs=[])]
    request = IncrementalAlterConfigsRequest(resources=resources, validate_only=False)
    settled = Result(error_code=0, resource_type=BROKER_LOGGER_RESOURCE, resource_name="1")
    without_controller = Broker()
    assert run_to_completion(complete(without_controller, None, request, {0: settled})).responses == [settled]


@pytest.mark.parametrize("node_id", [1, 2], ids=["the controller's node", "another node"])
def test_an_unknown_resource_type_gets_the_message_of_a_broker(node_id: int) -> None:
    """The message of Kafka's controllers ends with a period."""
    resources = [Resource(resource_type=0, resource_name="x", configs=[])]
    request = IncrementalAlterConfigsRequest(resources=resources, validate_only=False)
    response = run(lambda world: world.ask(request, 1, node_id), layout={1: COMBINED, 2: BROKER})
    assert [row.error_message for row in response.responses] == ["Unknown resource type 0"]
