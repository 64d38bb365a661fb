"""The part of `kafka-configs` for users, clients and IP addresses: quotas and SCRAM credentials."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from typing import Final

from klamm.cli.kafka_tools.options import ToolError
from klamm.client.blocking import Client
from klamm.client.quotas import CLIENT_ID, CLIENT_QUOTAS, IP, IP_QUOTAS, USER, Entity, alter_quotas, list_quotas
from klamm.client.users import ITERATIONS_MAX, ITERATIONS_MIN, MECHANISMS, delete_password, list_users, set_password
from klamm.metadata.hash_order import in_hash_order
from klamm.server.config.values import render

_TYPES: Final = {"users": USER, "clients": CLIENT_ID, "ips": IP}
_TITLES: Final = {USER: "user-principal", CLIENT_ID: "client-id", IP: "ip"}

Entities = Mapping[str, str | None]
"""Maps an `--entity-type` to its entity name: "" for the default entity, None for all entities."""


def describe_clients(client: Client, entities: Entities) -> None:
    any_of = [_TYPES[kind] for kind, name in entities.items() if name is None]
    for entity, quotas in client.run(list_quotas(_entity(entities), any_of, is_strict=True)):
        names = [
            f"the default {title}" if entity[kind] is None else f"{title} '{entity[kind]}'"
            for kind, title in _TITLES.items()
            if kind in entity
        ]
        values = [f"{key}={render(quotas[key], 'double')}" for key in in_hash_order(quotas, len(quotas))]
        print(f"Quota configs for {', '.join(names)} are {', '.join(values)}")
    if entities.keys() == {"users"} and entities["users"] != "":
        for user, credentials in client.run(list_users(filter(None, entities.values()))).items():
            text = ", ".join(f"{mechanism}=iterations={count}" for mechanism, count in credentials.items())
            print(f"SCRAM credential configs for user-principal '{user}' are {text}")


def alter_clients(client: Client, entities: Entities, added: Mapping[str, str], deleted: Sequence[str]) -> None:
    """Change quotas or SCRAM credentials. Raises KafkaError, or ToolError for invalid input before anything changes."""
    kind = "clients" if "clients" in entities else next(iter(entities))
    what, known = {
        "users": ("quota and SCRAM credential", (*CLIENT_QUOTAS, *MECHANISMS)),
        "clients": ("quota", CLIENT_QUOTAS),
        "ips": ("connection quota", IP_QUOTAS),
    }[kind]
    for verb, keys in (("added", added), ("deleted", deleted)):
        if unknown := [key for key in keys if key not in known]:
            reason = f"Only {what} configs can be {verb} for '{kind}' using --bootstrap-server."
            raise ToolError(f"{reason} Unexpected config names: {','.join(unknown)}")
    changed = {*added, *deleted}
    if changed.isdisjoint(MECHANISMS):
        _alter_quotas(client, _entity(entities), added, deleted)
    elif not (user := entities["users"]):
        raise ToolError(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using "
            "--bootstrap-server."
        )
    elif changed - MECHANISMS.keys():
        raise ToolError(
            "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server."
        )
    else:
        credentials = {mechanism: _credential(mechanism, text) for mechanism, text in added.items()}
        for mechanism in deleted:
            client.run(delete_password(user, mechanism))
        for mechanism, (password, iterations) in credentials.items():
            client.run(set_password(user, mechanism, password, os.urandom(24), iterations))


def _alter_quotas(client: Client, entity: Entity, added: Mapping[str, str], deleted: Sequence[str]) -> None:
    changes: dict[str, float | None] = dict.fromkeys(deleted)
    for key, text in added.items():
        try:
            changes[key] = float(text)
        except ValueError:
            raise ToolError(f"Cannot parse quota configuration value for {key}: {text}") from None
    if deleted:
        present = [key for _, quotas in client.run(list_quotas(entity, is_strict=True)) for key in quotas]
        if missing := [key for key in deleted if key not in present]:
            raise ToolError(f"Invalid config(s): {','.join(missing)}")
    client.run(alter_quotas(entity, changes))


def _credential(mechanism: str, text: str) -> tuple[bytes, int]:
    """Parse `iterations=N,password=P` and return the password and the iteration count."""
    parts = re.fullmatch("(?:iterations=(-?[0-9]{1,9}),)?password=(.*)", text)
    if parts is None:  # unlike Kafka's message, this one does not echo the password
        raise ToolError(f"Invalid credential property {mechanism}: expected [iterations=N,password=P] or [password=P]")
    iterations = ITERATIONS_MIN if parts[1] in (None, "-1") else int(parts[1])
    if iterations < ITERATIONS_MIN:
        raise ToolError(f"Iterations {iterations} is less than the minimum {ITERATIONS_MIN} required for {mechanism}")
    if iterations > ITERATIONS_MAX:
        raise ToolError(f"Iterations {iterations} is more than the maximum {ITERATIONS_MAX} allowed for {mechanism}")
    if not parts[2]:
        raise ToolError("Password must not be empty")
    return os.fsencode(parts[2]), iterations


def _entity(entities: Entities) -> Entity:
    return {_TYPES[kind]: name or None for kind, name in entities.items() if name is not None}
