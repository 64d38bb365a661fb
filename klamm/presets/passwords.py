"""The users of `--secure` and their passwords, which are the published ones until a variable has had others."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from klamm.presets.secure_folder import PRIVATE, prepare_folder, write_private
from klamm.server.config.values import ConfigError
from klamm.system.text_files import read_text

USER: Final = "admin"
"""The super user."""
PUBLISHED: Final = {USER: "admin-secret", "alice": "alice-secret", "bob": "bob-secret"}
VARIABLE: Final = "KLAMM_SECURE_PASSWORDS"
_FILE: Final = f"{PRIVATE}/passwords"


def passwords_from(environ: Mapping[str, str]) -> Mapping[str, str]:
    """Return the users with their passwords. Raises ConfigError, which never shows the variable's value."""
    if not (text := environ.get(VARIABLE, "").strip()):
        return PUBLISHED
    pairs = [entry.strip().partition("=") for entry in text.split(",")]
    given = {name: password for name, _, password in pairs}
    if USER not in given or len(given) != len(pairs) or not all(name in PUBLISHED and word for name, _, word in pairs):
        raise ConfigError(VARIABLE, None, "admin=PASSWORD, and optionally alice=PASSWORD and bob=PASSWORD, with commas")
    return given


def stored_variable(folder: Path) -> dict[str, str]:
    """Return the variable as it was last given for a `--secure-dir`, or {}. Raises OSError."""
    with contextlib.suppress(FileNotFoundError, NotADirectoryError):
        return {VARIABLE: read_text(folder / _FILE).strip()}
    return {}


def store_passwords(folder: Path, passwords: Mapping[str, str]) -> None:
    """Keep the user's passwords, so that neither a later startup nor a hand-over returns to the published ones."""
    prepare_folder(folder)
    write_private(folder / _FILE, ",".join(f"{name}={word}" for name, word in passwords.items()).encode())
