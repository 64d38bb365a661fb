"""Maps Kerberos principals to user names, according to `sasl.kerberos.principal.to.local.rules`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from klamm.server.config.values import ConfigError
from klamm.server.security.java_regex import JavaPattern
from klamm.tuples import NamedTuple

_SETTING: Final = "sasl.kerberos.principal.to.local.rules"
_NAME: Final = re.compile(r"([^/@]*)(?:/([^/@]*))?@([^/@]*)")
_RULE: Final = re.compile(
    r"(DEFAULT)|RULE:\[(\d*):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?/?([LU])?", re.ASCII
)
_PARAMETER: Final = re.compile(r"\$(\d*)")


class KerberosRule(NamedTuple):
    """A mapping rule for principals that have `components` parts before the realm.

    If `components` is None, this is the DEFAULT rule.
    """

    components: int | None
    format: str = ""
    match: JavaPattern | None = None
    pattern: JavaPattern | None = None
    replacement: str = ""
    is_repeated: bool = False
    case: str = ""

    def apply(self, parts: Sequence[str], default_realm: str) -> str | None:
        """Return the mapped name, or None if the rule does not match.

        `parts` holds the realm, the user or service, and optionally the host. Raises IndexError or ValueError if the
        rule refers to a part or group that does not exist.
        """
        if self.components is None:
            return parts[1] if parts[0] == default_realm else None
        if self.components != len(parts) - 1:
            return None
        name = _PARAMETER.sub(lambda parameter: parts[int(parameter[1])], self.format)
        if self.match is not None and not self.match.matches(name):
            return None
        if self.pattern is not None:
            name = self.pattern.replace(name, self.replacement, is_repeated=self.is_repeated)
        if self.case == "L":
            return name.lower()
        if self.case == "U":
            return name.upper()
        return name


def parse_kerberos_rules(rules: Sequence[str]) -> list[KerberosRule]:
    """Parse Hadoop-style rules: DEFAULT or `RULE:[n:format](regex)s/pattern/replacement/g/L`. Raises ConfigError."""
    return [_parse(text.strip()) for text in rules] or [KerberosRule(None)]


def _parse(text: str) -> KerberosRule:
    parsed = _RULE.fullmatch(text)
    if parsed is None:
        raise ConfigError(_SETTING, text, "DEFAULT, or rules of the form RULE:[n:format](regex)s/from/to/g")
    if parsed[1]:
        return KerberosRule(None)
    try:
        match, pattern = (None if part is None else JavaPattern(part) for part in (parsed[4], parsed[5]))
    except ValueError as error:
        raise ConfigError(_SETTING, text, f"regular expressions: {error}") from None
    return KerberosRule(
        int(parsed[2] or 0), parsed[3], match, pattern, parsed[6] or "", bool(parsed[7]), parsed[8] or ""
    )


def short_name(name: str, rules: Sequence[KerberosRule], default_realm: str) -> str | None:
    """Return the user name for a principal such as `alice@EXAMPLE.COM`, or None if no valid rule applies."""
    match = _NAME.fullmatch(name)
    if match is None:
        return None if "@" in name else name
    user, host, realm = match.groups()
    parts = (realm, user) if host is None else (realm, user, host)
    for rule in rules:
        try:
            short = rule.apply(parts, default_realm)
        except (IndexError, ValueError):
            return None  # as in Kafka, later rules are not tried
        if short is not None:
            return None if "/" in short or "@" in short else short
    return None
