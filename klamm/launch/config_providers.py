"""Config providers (KIP-297): values from other files or environment variables, such as `${file:secrets:key}`.

Kafka's three providers are supported, with their class names and parameters.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from typing import Final

from klamm.server.config.values import ConfigError
from klamm.system.properties import PropertiesError, parse_properties
from klamm.system.text_files import AS_LATIN_1, decode_text, read_limited, read_text

_VARIABLE: Final = re.compile(r"\$\{([^}:]*):(?:([^}]*?):)?([^}:]*)\}")
_PACKAGE: Final = "org.apache.kafka.common.config.provider."
_Lookup = Callable[[str, str], str | None]
"""A config provider: a function that returns the value for a path and a key, or None."""


class ConfigProviders:
    """The providers listed in `config.providers`. Raises ConfigError for a class that is not one of Kafka's three."""

    def __init__(self, settings: Mapping[str, str], environ: Mapping[str, str]) -> None:
        self._settings, self._environ = settings, environ
        self._lookups: dict[str, _Lookup] = {}
        factories: dict[str, Callable[[str], _Lookup]] = {
            "FileConfigProvider": self._file,
            "DirectoryConfigProvider": self._directory,
            "EnvVarConfigProvider": self._variable,
        }
        for name in filter(None, map(str.strip, settings["config.providers"].split(","))):
            key = f"config.providers.{name}.class"
            factory = factories.get(settings.get(key, "").strip().removeprefix(_PACKAGE))
            if factory is None:
                expected = f"one of {', '.join(_PACKAGE + known for known in factories)}"
                raise ConfigError(key, settings.get(key), expected)
            self._lookups[name] = factory(name)

    def resolve(self, name: str, text: str) -> str:
        """Replace the `${...}` variables in the value of the setting `name`.

        Raises ConfigError, whose message never shows a resolved value.
        """
        if name.startswith("config.providers"):
            return text

        def value_of(match: re.Match[str]) -> str:
            provider, path, key = match[1], match[2] or "", match[3]
            lookup = self._lookups.get(provider)
            if lookup is None:
                return match[0]
            try:
                value = lookup(path, key)
            except OSError as error:
                raise ConfigError(name, match[0], f"a readable file ({error.strerror}: {path})") from None
            except PropertiesError as error:
                raise ConfigError(name, match[0], f"a valid properties file ({path}: {error})") from None
            if value is None:
                raise ConfigError(name, match[0], f"a key with a value in the config provider {provider}")
            return value

        return _VARIABLE.sub(value_of, text)

    def _parameter(self, provider: str, name: str) -> str:
        return self._settings.get(f"config.providers.{provider}.param.{name}", "")

    def _check_path(self, provider: str, path: str) -> None:
        allowed = [
            os.path.abspath(entry.strip()) for entry in self._parameter(provider, "allowed.paths").split(",") if entry
        ]
        real = os.path.abspath(path)
        if allowed and not any(os.path.commonpath([entry, real]) == entry for entry in allowed):
            raise ConfigError(f"config.providers.{provider}.param.allowed.paths", path, "a path below an allowed one")

    def _file(self, provider: str) -> _Lookup:
        files: dict[str, dict[str, str]] = {}

        def look_up(path: str, key: str) -> str | None:
            if path not in files:
                self._check_path(provider, path)
                files[path] = {p.name: p.value for p in parse_properties(read_text(path, errors=AS_LATIN_1))}
            return files[path].get(key)

        return look_up

    def _directory(self, provider: str) -> _Lookup:
        def look_up(path: str, key: str) -> str | None:
            self._check_path(provider, path)
            if os.sep in key or not os.path.isfile(os.path.join(path, key)):
                return None
            return decode_text(read_limited(os.path.join(path, key)), errors=AS_LATIN_1)

        return look_up

    def _variable(self, provider: str) -> _Lookup:
        text = self._parameter(provider, "allowlist.pattern")
        try:
            pattern = re.compile(text or ".*")
        except re.error as error:
            name = f"config.providers.{provider}.param.allowlist.pattern"
            raise ConfigError(name, text, f"a regular expression ({error})") from None
        return lambda _, key: self._environ.get(key) if pattern.fullmatch(key) else None
