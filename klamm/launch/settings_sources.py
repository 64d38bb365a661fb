"""Reads settings from a file, and resolves the `${...}` variables of config providers (KIP-297) in their values."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from klamm.server.config.sources.environment import settings_from
from klamm.server.config.values import ConfigError
from klamm.system.properties import PropertiesError, Property, escape_value, parse_properties
from klamm.system.text_files import AS_LATIN_1, read_text


def read_properties(path: str, prepare: Callable[[str], str] = str) -> list[Property]:
    """Parse a `server.properties` file, after `prepare` has rewritten its text. Raises ConfigError or OSError."""
    try:
        return parse_properties(prepare(read_text(path, errors=AS_LATIN_1)))
    except PropertiesError as error:
        raise ConfigError("--config", path, f"a valid properties file ({error})") from None


def resolve_providers(
    texts: Mapping[str, str], properties: Sequence[Property], environ: Mapping[str, str], overrides: Mapping[str, str]
) -> tuple[list[Property], dict[str, str], dict[str, str]]:
    """Return `properties`, `environ` and `overrides` with their config provider variables resolved.

    `texts` has the merged settings of all three. Raises ConfigError.
    """
    from klamm.launch.config_providers import ConfigProviders

    providers = ConfigProviders(texts, environ)
    return (
        [p._replace(value=providers.resolve(p.name, p.value)) for p in properties],
        {**environ, **{v.variable: escape_value(providers.resolve(v.name, v.value)) for v in settings_from(environ)}},
        {name: providers.resolve(name, text) for name, text in overrides.items()},
    )
