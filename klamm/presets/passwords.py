"""The users of `--secure` and their passwords, which are the published ones unless a variable has others."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from klamm.server.config.values import ConfigError

USER: Final = "admin"
"""The super user."""
PUBLISHED: Final = {USER: "admin-secret", "alice": "alice-secret", "bob": "bob-secret"}
VARIABLE: Final = "KLAMM_SECURE_PASSWORDS"


def passwords_from(environ: Mapping[str, str]) -> Mapping[str, str]:
    """Return the users with their passwords. Raises ConfigError, which never shows the variable's value."""
    if not (text := environ.get(VARIABLE, "").strip()):
        return PUBLISHED
    pairs = [entry.strip().partition("=") for entry in text.split(",")]
    given = {name: password for name, _, password in pairs}
    if USER not in given or len(given) != len(pairs) or not all(name in PUBLISHED and word for name, _, word in pairs):
        raise ConfigError(VARIABLE, None, "admin=PASSWORD, and optionally alice=PASSWORD and bob=PASSWORD, with commas")
    return given
