"""Version 3 of the API: the settings of a topic, of a broker, and the defaults of all brokers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.client import configs as operations
from klamm.client.configs import BROKER, DEFAULT_SOURCE, SOURCES, TOPIC, TOPIC_SOURCE, Setting
from klamm.http.message import Response
from klamm.rest.call import RestCall
from klamm.rest.errors import BAD_REQUEST, RestError
from klamm.rest.v3_resources import Links, existing_broker, existing_topic, rows_of
from klamm.rest.values import Json, as_object, optional, refuse_unused
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.steps import Work

_NO_CONTENT: Final = Response(204)


class _ConfigResource(NamedTuple):
    """A config resource: a topic, a broker, or the cluster-wide broker defaults.

    `path` is the URL path of its config list. `crn` is the prefix of its configs' resource names.
    """

    resource_type: int
    name: str
    title: str
    kind: str
    path: tuple[object, ...]
    crn: str
    fields: Json


def _owner(call: RestCall) -> _ConfigResource:
    """Return the config resource named in the path. Raises RestError if it does not exist."""
    if "topic" in call.path:
        name = existing_topic(call).name
        path, crn = ("topics", name, "configs"), f"/topic={name}/config="
        return _ConfigResource(TOPIC, name, f"topic {name}", "KafkaTopicConfig", path, crn, {"topic_name": name})
    if "broker" in call.path:
        number = existing_broker(call).broker_id
        path, crn = ("brokers", str(number), "configs"), f"/broker={number}/config="
        return _ConfigResource(
            BROKER, str(number), f"broker {number}", "KafkaBrokerConfig", path, crn, {"broker_id": number}
        )
    fields = {"config_type": "BROKER"}
    return _ConfigResource(
        BROKER, "", "all brokers", "KafkaClusterConfig", ("broker-configs",), "/broker-config=", fields
    )


def _settings(call: RestCall, owner: _ConfigResource) -> Work[list[Setting]]:
    describing = operations.describe_configs(owner.resource_type, [owner.name], with_synonyms=True)
    return (yield from call.cluster.run(describing)).get(owner.name, [])


def configs(call: RestCall) -> Work[Json]:
    links, owner = Links(call), _owner(call)
    rows = yield from rows_of((yield from _settings(call, owner)), lambda row: _row(links, owner, row))
    return links.listing(f"{owner.kind}List", owner.path, rows)


def config(call: RestCall) -> Work[Json]:
    links, owner = Links(call), _owner(call)
    for row in (yield from _settings(call, owner)):
        if row.name == call.path["name"]:
            return _row(links, owner, row)
    raise RestError(404, f"Config {call.path['name']} cannot be found for {owner.title}.")


def _row(links: Links, owner: _ConfigResource, row: Setting) -> Json:
    source = row.config_source
    fields = {
        **owner.fields,
        "name": row.name,
        "value": row.value,
        "is_default": source != TOPIC_SOURCE if owner.resource_type == TOPIC else source == DEFAULT_SOURCE,
        "is_read_only": row.read_only,
        "is_sensitive": row.is_sensitive,
        "source": SOURCES.get(source, "UNKNOWN"),
        "synonyms": [
            {"name": each.name, "value": each.value, "source": SOURCES.get(each.source, "UNKNOWN")}
            for each in row.synonyms
        ],
    }
    return links.resource(owner.kind, (*owner.path, row.name), owner.crn + row.name, fields)


def setting_text(value: Any) -> str | None:
    """Convert a config value to a string. Clients also send numbers and booleans."""
    if value is None:
        return None
    return str(value).lower() if isinstance(value, bool) else str(value)


def set_config(call: RestCall) -> Work[Response]:
    body = yield from call.body()
    refuse_unused(body, ["name", "value"])
    if "value" not in body:
        raise RestError(400, "Bad Request: value is required")
    return (yield from _alter(call, [(call.path["name"], setting_text(body["value"]))]))


def reset_config(call: RestCall) -> Work[Response]:
    return (yield from _alter(call, [(call.path["name"], None)]))


def alter_configs(call: RestCall) -> Work[Response]:
    """Alter several configs atomically."""
    body, changes = (yield from call.body()), []
    refuse_unused(body, ["data", "validate_only"])
    for number, row in enumerate(optional(body, "data", list, "a list") or ()):
        entry = as_object(row, f"data[{number}]")
        refuse_unused(entry, ["name", "operation", "value"], f"data[{number}]")
        operation, value = str(entry.get("operation") or "SET").upper(), entry.get("value")
        if operation not in ("SET", "DELETE") or not entry.get("name"):
            raise RestError(400, f"Bad Request: data[{number}] needs a name, and the operation SET or DELETE")
        if operation == "SET" and value is None:
            raise RestError(BAD_REQUEST, f"data[{number}] sets {entry['name']} without a value")
        changes.append((str(entry["name"]), setting_text(value) if operation == "SET" else None))
    if not changes:
        raise RestError(400, "Bad Request: data must list the settings to change")
    return (yield from _alter(call, changes, bool(optional(body, "validate_only", bool, "true or false"))))


def _alter(call: RestCall, changes: list[tuple[str, str | None]], is_checked_only: bool = False) -> Work[Response]:
    Links(call)
    owner = _owner(call)
    altering = operations.alter_configs(owner.resource_type, owner.name, changes, validate_only=is_checked_only)
    yield from call.cluster.run(altering)
    return _NO_CONTENT
