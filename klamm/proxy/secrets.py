"""Hides secrets before they are printed or recorded.

`hide_secrets` is for Kafka's messages, with their SASL bytes, SCRAM credentials, tokens and password configs. A message
that cannot be decoded cannot be searched for secrets, so callers omit it entirely.

`redact` and `without_secrets` are for text and commands. They recognize a secret by its name or by its form, so they
cannot find one that stands alone, such as a password as a positional argument.
"""

from __future__ import annotations

import re
from functools import cache
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.kproto.schema import Field, Message, Struct

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_BYTES: Final = {"auth_bytes", "salt", "salted_password", "hmac", "request_data", "response_data"}
_WORDS: Final = (
    r"passw(?:or)?d|passphrase|secret|jaas(?:[._-]?config)?|credentials?|token|authorization|cookie|user[._-]?info"
    r"|(?:api|access|private|secret|signing|encryption|account|license|keystore|ssl)[._-]?key(?:[._-]?pem)?"
    r"|(?<![a-z])(?:pass|pwd|auth)(?![a-z]|[._-][a-z])"
)
"""The words that mark a name as that of a secret. The short ones must end the name: DB_PASS, but not auth.mode."""
_SETTING: Final = f"(?i){_WORDS}|private"
HIDDEN: Final = "<hidden>"
_QUOTED: Final = r"""b?(?:"(?:\\.|[^"\n])*"?|'(?:\\.|[^'\n])*'?|\\"(?:\\{3}"|(?!\\").)*(?:\\")?)"""
"""A string with its escapes. The last form is JSON inside a JSON string."""
_VALUE: Final = rf"""(?:{HIDDEN}|{_QUOTED}|(?:[^\s"'&]|["'](?=\w)|&(?![\w.-]{{1,60}}=))+)"""
"""A value. An ampersand ends it only before the next parameter of a URL."""
_NAME: Final = (
    rf"""(?:{_WORDS})(?!(?<=token)s["']? ?[:=] ?\d+\b)"""
    r"(?![\w.-]{0,60}[._-](?:ms|seconds|count|length|enabled?|failed|endpoint.url)(?![\w.-]))[\w.-]{0,60}"
)
"""A secret's name, from its marking word on. `max_tokens=100` and `token.lifetime.ms` only say something about one."""
_FAILURES: Final = (
    "to get|to fetch|to obtain|to refresh|to read|to load|error checking|failed checking|while checking|during"
    "|unexpected"
)
_AFTER_FAILURE: Final = "|".join(f"(?<={words} {kind})" for words in _FAILURES.split("|") for kind in ("", "access "))
_NOT_PROSE: Final = (
    rf"(?!(?:{_AFTER_FAILURE})"
    r"(?:token|authorization|credentials?|cookie|auth): (?!(?:basic|bearer|digest|negotiate|token) )"
    r"(?:(?-i:[A-Za-z][a-z]*|\d{3}),? [a-z]+(?![\w:=])|[^\w\s]{1,3}(?!\S)))"
)
"""Excludes sentences such as "Failed to get token: connection refused" and "Unexpected token: }".

"password" gets no such exception, because a password can be an ordinary word.
"""
_WORD_END: Final = r"(?![\w~+/=-]|\.\w)"
_ABOUT_BEARER: Final = r"(?i:auth(?:entication|orization)|tokens?|credentials?|headers?|access|scheme|prefix)"
"""The words that follow "Bearer" in messages such as "Bearer token expired". Any other word may be a test's token."""
_GAP: Final = r"[ \t]{0,40}+"
_IN_TEXT: Final = (
    r"(-----BEGIN [A-Z ]{0,30}PRIVATE KEY-----)[\s\S]*?(?=-----END|\Z)",
    # postgres://user:secret@host, but not http://host:8081/a@b
    r'(://[^\s:/@\[]{0,200}:)(?!\d{1,5}[/?])[^\s"]{1,500}(?=@)',
    # These values have several words.
    rf"""(?i)({_NOT_PROSE}(?:authorization|cookie|jaas[._-]?config)\\?["']?{_GAP}[:=]>?{_GAP}["']?)[^\n]+""",
    rf"(\bBasic )(?![A-Z]?[a-z]+{_WORD_END})[\w.~+/=-]{{6,}}",  # Base64, which is never a plain word
    rf"(\bBearer )(?!{_ABOUT_BEARER}{_WORD_END})[\w.~+/=-]{{6,}}",
    r"()\beyJ[\w-]{5,2000}\.[\w-]+\.[\w-]*",  # a JWT
    rf"""(?i)({_NAME}(?:(?:\\?["']\]?)?{_GAP}(?:=>|:?=+)|\\?["']{_GAP}:){_GAP}){_VALUE}""",  # a=x, "a": x, 'a' => x
    # Without quotes, few words may follow the marking one, or "TokenExpiredError: jwt" and "secrets.py:12" would match.
    rf"(?i)({_NOT_PROSE}(?:{_WORDS})(?:[._-]?(?:key|base|id|value|hash|\d)){{0,4}}{_GAP}:{_GAP}){_VALUE}",
    rf"""(?i)((?:[(\[]b?["']|["']-)[\w.-]{{0,60}}?{_NAME}["'],{_GAP}){_QUOTED}""",  # ('sasl.password', 'secret')
    rf"(?i)(<[\w.:-]{{0,60}}?{_NAME}>)[^<\n]+(?=</)",  # <password>secret</password>
    rf"(?i)((?<![\w-])--?[\w.-]{{0,60}}?(?:{_WORDS}) )(?!-){_VALUE}",  # --api-key secret
    r"""((?<![\w-])(?:-u|--user)[ =]["']?[^\s:]{1,200}:)[^\s"']+""",  # curl -u user:secret
)
"""The patterns of secrets in text. Each one's group is kept, and the rest of its match is hidden."""
_IN_SETTINGS: Final = (
    r"(?i)(https?://)[^\s:/?#@]{1,500}(?=@)",  # https://token@host
    r"(?i)([?&](?:key|sig|signature)=)[^\s&]+",
    r"(?i)(jdbc:oracle:\w{1,20}:[^\s/@]{1,200}/)\S{1,500}(?=@)",  # jdbc:oracle:thin:user/secret@host
)
"""Further patterns for broker and topic settings. In an application's output, `?key=` is often harmless."""
_ADDRESS_SETTINGS: Final = frozenset(
    {
        "listeners", "advertised.listeners", "listener.security.protocol.map", "controller.quorum.voters",
        "controller.quorum.bootstrap.servers", "max.connections.per.ip.overrides",
    }
)  # fmt: skip
"""Kafka's settings in which a listener or host can look like a secret's name, as in `TOKEN://:9093` and `auth:9093`."""
_APIS: Final = frozenset(
    {
        apis.SASL_AUTHENTICATE, apis.ALTER_USER_SCRAM_CREDENTIALS, apis.CREATE_DELEGATION_TOKEN,
        apis.RENEW_DELEGATION_TOKEN, apis.EXPIRE_DELEGATION_TOKEN, apis.DESCRIBE_DELEGATION_TOKEN, apis.ALTER_CONFIGS,
        apis.INCREMENTAL_ALTER_CONFIGS, apis.CREATE_TOPICS, apis.DESCRIBE_CONFIGS, apis.ENVELOPE,
    }
)  # fmt: skip


def may_have_secrets(api_key: int) -> bool:
    """Return whether messages of this API can contain secrets."""
    return api_key in _APIS


def is_secret_field(field: Field) -> bool:
    """Return whether a message field holds secret bytes, such as a SASL message or a token's HMAC."""
    return field.name in _BYTES and field.type == "bytes"


def is_secret_setting(name: str) -> bool:
    """Return whether a setting's name suggests that its value is a secret."""
    return re.search(_SETTING, name) is not None


def redact(text: str) -> str:
    """Hide the secrets in free text, such as `password=x`, `"api_key": "x"`, `Bearer x` and `postgres://app:x@db`."""
    for pattern in _compiled_in_text():
        text = pattern.sub(_hidden_match, text)
    return text


@cache
def _compiled_in_text() -> list[re.Pattern[str]]:
    """Compile the patterns on first use, because startup does not need them."""
    return [re.compile(pattern) for pattern in _IN_TEXT]


def _hidden_match(match: re.Match[str]) -> str:
    is_hidden = match[0][len(match[1]) :].lstrip("\"'").startswith(HIDDEN)
    return match[0] if is_hidden else match[1] + HIDDEN


def redact_data(value: Any) -> Any:
    """Return a copy of JSON data in which secrets are hidden, by their key or by their form."""
    if isinstance(value, dict):
        return {key: HIDDEN if is_secret_setting(str(key)) else redact_data(each) for key, each in value.items()}
    if isinstance(value, list):
        return [redact_data(each) for each in value]
    return redact(value) if isinstance(value, str) else value


def without_secrets(words: Sequence[str]) -> Iterator[str]:
    """Yield a command's words, but hide the values in arguments such as `--password x` and `-Dsasl.password=x`."""
    for before, word in pairwise(["", *words]):
        names = word.split("=")[:-1]
        if re.fullmatch(r"-[^=\s]*", before) and is_secret_setting(before):
            yield HIDDEN
        elif before in ("-u", "--user") and ":" in word:
            yield f"{word.partition(':')[0]}:{HIDDEN}"
        elif secret := next((count for count, name in enumerate(names, 1) if is_secret_setting(name)), 0):
            yield redact("=".join([*names[:secret], HIDDEN]))
        else:
            yield redact(word)


def hide_secrets(message: Message) -> bool:
    """Remove the secrets of a decoded message, in place. Returns whether there were any."""
    return _hide(message)


def _hide(struct: Struct) -> bool:
    has_secret = False
    for field in struct.__schema__.fields:
        value = getattr(struct, field.name)
        if field.struct is not None and value is not None:
            for item in value if field.array else [value]:
                has_secret |= _hide(item)
        elif is_secret_field(field) and value:
            setattr(struct, field.name, b"")
            has_secret = True
    name, value = getattr(struct, "name", None), getattr(struct, "value", None)
    if isinstance(name, str) and isinstance(value, str) and value:
        shown = _shown_setting(name, value)
        struct.value = shown  # type: ignore[attr-defined]
        has_secret |= shown != value
    return has_secret


def _shown_setting(name: str, value: str) -> str:
    """Return a broker or topic setting's value without its secrets."""
    # Only here does "key" mark a secret. In an application's options, it is often a record's key.
    if is_secret_setting(name) or re.search(r"(?i)[._-]keys?$", name):
        return HIDDEN
    # Most values are numbers or single words, and a response can have thousands.
    if name in _ADDRESS_SETTINGS or re.fullmatch(r"[\w.,-]{1,40}", value):
        return value
    for pattern in _IN_SETTINGS:
        value = re.sub(pattern, _hidden_match, value)
    return redact(value)
