"""Changes the settings of topics and brokers while their background work runs."""

from klamm.metadata.image.image import BROKER_RESOURCE, TOPIC_RESOURCE
from tests.sim.mixed.choices import BROKER_SETTINGS, TOPIC_SETTINGS
from tests.sim.mixed.operations.table import brokers, operation
from tests.sim.mixed.operations.topics import existing_topics
from tests.sim.mixed.worker import UNKNOWN_TOPIC, request

_SET, _DELETE = 0, 1
_DYNAMIC_SOURCES = (1, 2)


async def alter(worker, kind, name, changes):
    """Change some settings of a resource. The value None removes a setting."""
    configs = [
        {"name": key, "config_operation": _DELETE if value is None else _SET, "value": value}
        for key, value in changes.items()
    ]
    resources = [{"resource_type": kind, "resource_name": name, "configs": configs}]
    node_id = int(name) if kind == BROKER_RESOURCE else worker.any_broker()
    may_be_unregistered = kind == BROKER_RESOURCE and node_id in worker.world.unregistered
    transient = ["BROKER_ID_NOT_REGISTERED"] if may_be_unregistered else []
    worker.note("sets", name, changes)
    with worker.model.writing({("setting", kind, name, key): value for key, value in changes.items()}):
        message = request("IncrementalAlterConfigs", resources=resources, validate_only=False)
        await worker.ask(node_id, message, refusals=UNKNOWN_TOPIC, transient=transient)


@operation("IncrementalAlterConfigs", on=existing_topics, weight=2)
async def change_topic_setting(worker, name):
    key = worker.draw.choice(worker.world.choices.topic_keys)
    await alter(worker, TOPIC_RESOURCE, name, {key: worker.draw.choice(TOPIC_SETTINGS[key])})


@operation("AlterConfigs", on=existing_topics)
async def replace_topic_settings(worker, name):
    settings = worker.world.choices.topic_settings(worker.draw)
    configs = [{"name": key, "value": value} for key, value in settings.items()]
    resources = [{"resource_type": TOPIC_RESOURCE, "resource_name": name, "configs": configs}]
    worker.note("sets", name, settings)
    with worker.model.writing({("setting", TOPIC_RESOURCE, name, key): settings.get(key) for key in TOPIC_SETTINGS}):
        await worker.ask_any(request("AlterConfigs", resources=resources, validate_only=False), refusals=UNKNOWN_TOPIC)


@operation("IncrementalAlterConfigs", on=brokers)
async def change_broker_settings(worker, node_id):
    changes = {key: worker.draw.choice(BROKER_SETTINGS[key]) for key in worker.world.choices.broker_keys}
    await alter(worker, BROKER_RESOURCE, str(node_id), changes)


@operation("DescribeConfigs", on=existing_topics, is_read=True)
async def describe_topic_settings(worker, name):
    began = worker.model.tick()
    resource = {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": list(TOPIC_SETTINGS)}
    response = await worker.read_metadata(request("DescribeConfigs", resources=[resource]))
    found = {row.name: row.value for row in response.results[0].configs if row.config_source in _DYNAMIC_SOURCES}
    for key in TOPIC_SETTINGS:
        worker.model.check(("setting", TOPIC_RESOURCE, name, key), found.get(key), began)
