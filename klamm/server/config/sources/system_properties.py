"""Reads Java system properties, the `-Dname=value` options in KAFKA_OPTS. JAAS files refer to them as `${name}`."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Final

_REFERENCE: Final = r"\$\{\{.*?(?:\}\}|\Z)|\$\{([^}]*)\}"
_NOT_APPLIED: Final = (
    "jdk.tls.", "com.sun.net.ssl.", "com.sun.security.enableCRLDP", "java.security.properties", "java.security.krb5.",
)  # fmt: skip
"""The prefixes of properties that restrict Java's TLS and Kerberos."""


def system_properties(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the system properties that a JVM started by Kafka's scripts would have.

    As in those scripts, KAFKA_OPTS is split at whitespace, even inside quotes.
    """
    options = (word[2:].partition("=") for word in environ.get("KAFKA_OPTS", "").split() if word.startswith("-D"))
    home = environ.get("HOME", environ.get("USERPROFILE"))
    built_in = {"/": os.sep, "file.separator": os.sep, "user.home": home, "user.dir": environ.get("PWD")}
    return {name: value for name, value in built_in.items() if value} | {name: value for name, _, value in options}


def expand(text: str, properties: Mapping[str, str]) -> str:
    """Replace each `${name}` in `text` with the value of that system property. `${{name}}` is left unchanged.

    Raises KeyError for a property that is not set.
    """
    return re.sub(_REFERENCE, lambda match: match[0] if match[1] is None else properties[match[1]], text, flags=re.S)


def not_applied(properties: Mapping[str, str]) -> str | None:
    """Return a warning if any properties configure Java's TLS or Kerberos, which klamm does not use."""
    names = sorted(name for name in properties if name.startswith(_NOT_APPLIED))
    return f"{', '.join(names)} (KAFKA_OPTS): no effect, as klamm uses OpenSSL and MIT Kerberos" if names else None
