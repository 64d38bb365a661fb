"""Derives a principal from a client certificate's subject, according to `ssl.principal.mapping.rules`."""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from klamm.server.config.values import ConfigError
from klamm.server.security.java_regex import JavaPattern
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from cryptography import x509

log = logging.getLogger(__name__)

_SETTING: Final = "ssl.principal.mapping.rules"
_RULE: Final = re.compile(r"\s*(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)|)\s*(?:,\s*|$)")
_GROUP: Final = re.compile(r"\\.|\$([1-9])")
"""A regular expression for the parts of a replacement string that need attention.

It matches either an escaped character, or the start of a group reference such as `$1`.
"""
_KEYWORDS: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_SPECIAL: Final = re.compile(r"""[,=+<>#;"\\]|^[ \r]+|[ \r]+$""")


class MappingRule(NamedTuple):
    """A principal mapping rule. A `pattern` of None is the DEFAULT rule, which keeps the subject unchanged."""

    pattern: JavaPattern | None
    replacement: str = ""
    case: str = ""

    def apply(self, subject: str) -> str | None:
        """Return the mapped name, or None if the rule does not match. Raises ValueError for an invalid replacement."""
        if self.pattern is None:
            return subject
        if not self.pattern.matches(subject):
            return None
        name = self.pattern.replace(subject, self.replacement)
        if self.case == "L":
            return name.lower()
        if self.case == "U":
            return name.upper()
        return name


def parse_rules(text: str) -> list[MappingRule]:
    """Parse comma-separated rules of the form `RULE:pattern/replacement/[LU]` or `DEFAULT`. Raises ConfigError."""
    rules, position = [], 0
    while position < len(text):
        match = _RULE.match(text, position)
        if match is None or match.end() == position:
            raise ConfigError(_SETTING, text, "DEFAULT, and rules of the form RULE:pattern/replacement/[LU]")
        position = match.end()
        if match[1]:
            rules.append(MappingRule(None))
        elif match[2] is not None:
            try:
                pattern = JavaPattern(match[2])
            except ValueError as error:
                raise ConfigError(_SETTING, match[2], f"a regular expression: {error}") from None
            rules.append(MappingRule(pattern, _replacement(match[3], pattern.group_count), match[4]))
    return rules


def _replacement(text: str, group_count: int) -> str:
    """Escape each reference to a group that the pattern does not have, so that it becomes literal text.

    For example, as in Kafka, `$2` is literal text if the pattern has only one group.
    """
    return _GROUP.sub(lambda part: f"\\{part[0]}" if 0 < group_count < int(part[1] or 0) else part[0], text)


def subject_text(name: x509.Name) -> str:
    """Format a distinguished name as Java's X500Principal does (RFC 2253)."""
    return ",".join("+".join(map(_attribute_text, part)) for part in reversed(name.rdns))


def _attribute_text(attribute: x509.NameAttribute[str | bytes]) -> str:
    from cryptography import x509

    keyword = _KEYWORDS.get(attribute.oid.dotted_string)
    if keyword is None or isinstance(attribute.value, bytes):
        encoded = x509.Name([attribute]).public_bytes()
        for _ in range(3):  # strip the DER headers of the name, its only RDN, and the attribute
            encoded = encoded[_header_bytes(encoded) :]
        value = encoded[_header_bytes(encoded) + encoded[1] :]  # skip the attribute type
        return f"{keyword or attribute.oid.dotted_string}=#{value.hex()}"
    escaped = _SPECIAL.sub(lambda match: "".join(f"\\{each}" for each in match[0]), attribute.value)
    return f"{keyword}={escaped}".replace("\0", r"\00")


def _header_bytes(element: bytes) -> int:
    """Return the size of a DER element's tag and length."""
    return 2 + (element[1] & 0x7F if element[1] & 0x80 else 0)


def principal_of(certificate: bytes, rules: Sequence[MappingRule]) -> str | None:
    """Return the principal for a DER certificate, or None if no rule matches. Kafka then rejects the client."""
    from cryptography import x509

    subject = subject_text(x509.load_der_x509_certificate(certificate).subject)
    for rule in rules:
        try:
            if (name := rule.apply(subject)) is not None:
                return f"User:{name}"
        except ValueError as error:
            log.warning("%s: %s", _SETTING, error)
            return None  # as in Kafka, later rules are not tried
    log.info("no rule of %s applies to the subject %r", _SETTING, subject)
    return None
