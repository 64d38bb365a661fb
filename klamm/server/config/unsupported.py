"""Rejects security settings that klamm cannot honor, such as those that name custom Java classes.

Ignoring such a setting would weaken security, so the node refuses to start.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from klamm.server.config.authorizer_settings import ACL_AUTHORIZERS, CLASS_NAME, STANDARD_AUTHORIZER, is_open_by_default
from klamm.server.config.listener_settings import OAUTHBEARER, SERVER_HANDLER, ListenerSettings
from klamm.server.config.listeners import PROTECTED, PROTOCOL_MAP, split_protocol_map
from klamm.server.config.values import ConfigError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.server.config.setting import Setting

_PACKAGE: Final = "org.apache.kafka.common.security"
SIGNED_TOKENS: Final = (
    f"{_PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
    f"{_PACKAGE}.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
)
_UNSECURED_TOKENS: Final = f"{_PACKAGE}.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
_HANDLERS: Final[Mapping[str, tuple[str, ...]]] = {
    "PLAIN": (f"{_PACKAGE}.plain.internals.PlainServerCallbackHandler",),
    "GSSAPI": (f"{_PACKAGE}.authenticator.SaslServerCallbackHandler",),
    OAUTHBEARER: (*SIGNED_TOKENS, _UNSECURED_TOKENS),
}
"""Kafka's built-in callback handlers for checking credentials, by SASL mechanism."""
_VALIDATORS: Final = (f"{_PACKAGE}.oauthbearer.DefaultJwtValidator", f"{_PACKAGE}.oauthbearer.BrokerJwtValidator")
_TRUST_MANAGERS: Final = ("PKIX", "SunPKIX", "X509", "X.509", "SunX509", "IbmPKIX", "IbmX509")
_POLICIES: Final[Mapping[str, str]] = {
    "create.topic.policy.class.name": "topics would be created unchecked",
    "alter.config.policy.class.name": "settings would be changed unchecked",
}
_NO_CLASSES: Final = "Java classes are not available, and"


class UnsupportedSettingError(ConfigError):
    """Raised for a setting that needs a feature that klamm does not have."""

    def __init__(self, name: str, value: str, reason: str, origin: str = "") -> None:
        super().__init__(name, value, reason, origin)
        place = f" ({origin})" if origin else ""
        self.args = (f"{name}: {value!r} is not supported{place}: {reason}",)


class Refusal(NamedTuple):
    name: str
    value: str
    reason: str


def refuse_unsupported(settings: Mapping[str, Setting]) -> None:
    """Raise UnsupportedSettingError for the first security setting that klamm cannot honor."""
    texts = {name: setting.text for name, setting in settings.items()}
    for name, value, reason in refusals(texts):
        raise UnsupportedSettingError(name, value, reason, settings[name].origin.place)


def refusals(texts: Mapping[str, str]) -> Iterator[Refusal]:
    """Yield each of a node's unparsed settings that must be rejected, with the reason."""
    authorizer = texts.get(CLASS_NAME, "").strip()
    for name, consequence in _POLICIES.items():
        if value := texts.get(name, "").strip():
            yield Refusal(name, value, f"{_NO_CLASSES} {consequence}")
    for listener in _listeners(texts):
        # On a plaintext listener without an authorizer, these classes would make no difference.
        if authorizer or listener.protocol in PROTECTED:
            for name, available, consequence in _classes(listener):
                value = texts.get(name, "").strip()
                if value and value.lower() not in map(str.lower, available):
                    yield Refusal(name, value, f"{_NO_CLASSES} {consequence}")
    if authorizer not in ("", *ACL_AUTHORIZERS) and not is_open_by_default(texts):
        yield Refusal(CLASS_NAME, authorizer, f"the only available authorizer is {STANDARD_AUTHORIZER}")
    for provider in _entries(texts.get("config.providers", "")):
        for name, value in texts.items():
            # Report only the reference, because the rest of the value may be secret.
            for reference in re.findall(rf"\$\{{{re.escape(provider)}:[^}}]*\}}", value):
                yield Refusal(name, reference, "values of config providers are only available to `klamm start`")


def _classes(listener: ListenerSettings) -> Iterator[tuple[str, tuple[str, ...], str]]:
    """Yield (setting name, supported values, consequence of ignoring it) for each setting that names a Java class."""
    principals = (f"{_PACKAGE}.authenticator.DefaultKafkaPrincipalBuilder",)
    yield listener.name("principal.builder.class"), principals, "clients would have other names"
    if listener.protocol.endswith("SSL"):
        engines = (f"{_PACKAGE}.ssl.DefaultSslEngineFactory",)
        yield listener.name("ssl.engine.factory.class"), engines, "the factory's TLS settings would be ignored"
        yield listener.name("ssl.trustmanager.algorithm"), _TRUST_MANAGERS, "other certificates would be trusted"
    if not listener.protocol.startswith("SASL_"):
        return
    for each in map(listener.of, _entries(listener.texts.get(listener.name("sasl.enabled.mechanisms"), "GSSAPI"))):
        yield each.name(SERVER_HANDLER), _HANDLERS.get(each.mechanism, ()), "other credentials would be accepted"
        if each.texts.get(each.name(SERVER_HANDLER), "").strip() in SIGNED_TOKENS:
            yield each.name("sasl.oauthbearer.jwt.validator.class"), _VALIDATORS, "other tokens would be accepted"


def _listeners(texts: Mapping[str, str]) -> list[ListenerSettings]:
    """Return the node's listeners from its unparsed settings, which may be incomplete or invalid."""
    protocols = split_protocol_map(texts.get(PROTOCOL_MAP, ""))
    names = [entry.partition("://")[0].upper() for entry in _entries(texts.get("listeners", "PLAINTEXT"))]
    return [ListenerSettings(texts, name, protocols.get(name, name)) for name in names]


def _entries(text: str) -> list[str]:
    return [entry for entry in re.split(r"\s*,\s*", text.strip()) if entry]
