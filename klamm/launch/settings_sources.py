"""Reads the settings of a node from a file, the environment and `--override`, and resolves config providers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from klamm.server.config.broker_config import parse_overrides
from klamm.server.config.environment import settings_from, with_file_contents
from klamm.server.config.properties import PropertiesError, Property, decode, escape_value, parse_properties
from klamm.server.config.values import ConfigError


class Sources(NamedTuple):
    """The arguments of `BrokerConfig.load`, with config providers resolved. `texts`: all settings, unresolved.

    `references`: the settings of the file as they are written, if there are config providers.
    """

    properties: Sequence[Property]
    environ: Mapping[str, str]
    overrides: Mapping[str, str]
    texts: Mapping[str, str]
    references: Mapping[str, str] = {}


def read_properties(path: str) -> list[Property]:
    """The settings of a `server.properties` file. Raises ConfigError, OSError."""
    with open(path, "rb") as file:
        data = file.read()
    try:
        return parse_properties(decode(data))
    except PropertiesError as error:
        raise ConfigError("--config", path, f"a valid properties file ({error})") from None


def read_sources(config_file: str | None, environ: Mapping[str, str], override: Sequence[str]) -> Sources:
    """Read all settings of a command line. Raises ConfigError, OSError."""
    properties = read_properties(config_file) if config_file else []
    environ = with_file_contents(environ)
    overrides = parse_overrides(override)
    texts = {p.name: p.value for p in properties}
    texts |= {variable.name: variable.value for variable in settings_from(environ)}
    texts |= overrides
    if not texts.get("config.providers", "").strip():
        return Sources(properties, environ, overrides, texts)
    from klamm.cli.config_providers import ConfigProviders

    providers = ConfigProviders(texts, environ)
    return Sources(
        [p._replace(value=providers.resolve(p.name, p.value)) for p in properties],
        {**environ, **{v.variable: escape_value(providers.resolve(v.name, v.value)) for v in settings_from(environ)}},
        {name: providers.resolve(name, text) for name, text in overrides.items()},
        texts,
        {p.name: p.value for p in properties},
    )
