"""Looks up a listener's TLS and SASL settings under the same names as Kafka does.

A setting can be written in up to three forms, and the first one that is set wins: `listener.name.NAME.MECHANISM.KEY`,
`listener.name.NAME.KEY` and `KEY`. NAME and MECHANISM are in lower case.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.server.config.definitions import BROKER, broker_key, definitions
from klamm.server.config.keys import ConfigKey
from klamm.server.config.values import ConfigError, parse
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.server.config.broker_config import BrokerConfig

OAUTHBEARER: Final = "OAUTHBEARER"
AWS_MSK_IAM: Final = "AWS_MSK_IAM"
CLIENT_AUTH: Final = "ssl.client.auth"
JAAS_CONFIG: Final = "sasl.jaas.config"
SERVER_HANDLER: Final = "sasl.server.callback.handler.class"
LOGIN_HANDLER: Final = "sasl.login.callback.handler.class"
LOGIN_MODULES: Final = {
    "PLAIN": "org.apache.kafka.common.security.plain.PlainLoginModule",
    "SCRAM": "org.apache.kafka.common.security.scram.ScramLoginModule",
    OAUTHBEARER: "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
    AWS_MSK_IAM: "software.amazon.msk.auth.iam.IAMLoginModule",
}
"""The login module class for each family of SASL mechanisms."""
IAM_TOKEN_HANDLER: Final = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler"
"""The login callback handler with which AWS's Java library creates OAUTHBEARER tokens."""
STORE_KEYS: Final = ("ssl.keystore.", "ssl.key.password", "ssl.truststore.")
"""The prefixes of the settings that can be changed while a listener is open."""

_PREFIX: Final = "listener.name."
_REAUTH: Final = "connections.max.reauth.ms"
_SECURITY: Final = (
    "ssl.", "sasl.", "principal.", "security.", "delegation.", "connection.failed.authentication.", _REAUTH,
)  # fmt: skip
_OF_NODE: Final = ("sasl.mechanism.", "security.inter.", "delegation.", "connection.")
_OF_MECHANISM: Final = (JAAS_CONFIG, SERVER_HANDLER, LOGIN_HANDLER, "sasl.login.class")
_OF_TOKENS: Final = ("sasl.oauthbearer.", "sasl.login.connect.", "sasl.login.read.", "sasl.login.retry.")


class ListenerSettings(NamedTuple):
    """The settings of one listener, or of one of its SASL mechanisms.

    `texts` holds all of the node's unparsed settings.
    """

    texts: Mapping[str, str]
    listener: str
    protocol: str
    mechanism: str = ""

    def of(self, mechanism: str) -> ListenerSettings:
        """Return the settings of one SASL mechanism on this listener."""
        return self._replace(mechanism=mechanism)

    def forms(self, key: str) -> tuple[str, ...]:
        """Return the names under which Kafka reads `key`, in order of precedence."""
        prefix = f"{_PREFIX}{self.listener.lower()}."
        of_listener, of_mechanism = f"{prefix}{key}", f"{prefix}{self.mechanism.lower()}.{key}"
        if key.startswith(_OF_NODE):
            return (key,)
        if key == CLIENT_AUTH and self.protocol == "SASL_SSL":
            return (of_listener,)
        if key in _OF_MECHANISM:
            return (of_mechanism,) if self.mechanism else ()
        if (self.mechanism and key == _REAUTH) or (self.mechanism == OAUTHBEARER and key.startswith(_OF_TOKENS)):
            return of_mechanism, of_listener, key
        return of_listener, key

    def name(self, key: str) -> str:
        """Return the name under which `key` is set, or its shortest form if it is not set."""
        forms = self.forms(key)
        if key == SERVER_HANDLER and self.mechanism == OAUTHBEARER:
            # Also accept the forms that Kafka ignores. Ignoring them would accept unsecured tokens from anyone.
            candidates = (*forms, f"{_PREFIX}{self.listener.lower()}.{key}", key)
        else:
            candidates = forms
        return next((name for name in candidates if name in self.texts), forms[-1] if forms else "")

    def get(self, key: str) -> Any:
        """Return the parsed value of `key`, or its default. Raises ConfigError."""
        name, definition = self.name(key), definitions(BROKER)[key]
        if name not in self.texts:
            return definition.default
        try:
            return parse(definition, self.texts[name])
        except ConfigError as error:
            raise ConfigError(name, error.value, error.expected, sent=error.sent) from None

    def with_mechanisms(self) -> list[ListenerSettings]:
        """Return these settings, followed by the settings of each enabled SASL mechanism."""
        enabled = self.get("sasl.enabled.mechanisms") if self.protocol.startswith("SASL_") else ()
        return [self, *map(self.of, enabled)]


def jaas_config(mechanism: str, options: Mapping[str, str]) -> str:
    """Return a `sasl.jaas.config` value with the mechanism's login module and these options."""

    def quoted(text: str) -> str:
        return '"{}"'.format(text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n").replace("\r", "\\r"))

    def word(name: str) -> str:
        return name if name[:1] != "-" and name.replace("-", "_").isidentifier() else quoted(name)

    pairs = (f"{word(name)}={quoted(value)}" for name, value in options.items())
    return " ".join([LOGIN_MODULES[mechanism.partition("-")[0]], "required", *pairs]) + ";"


def prefixed_key(name: str) -> ConfigKey | None:
    """Return the definition of a broker setting with any listener or mechanism prefix, or None if it is unknown.

    This accepts more names than `broker_key`, which accepts only the prefixes that DescribeConfigs recognizes.
    """
    key = broker_key(name)
    if key is None and name.startswith(_PREFIX):
        key = definitions(BROKER).get(name.split(".", 4)[-1])
    return key


def security_key(name: str) -> str | None:
    """Return the unprefixed name of a TLS or SASL setting, or None for any other setting."""
    key = prefixed_key(name)
    return key.name if key is not None and key.name.startswith(_SECURITY) else None


def ignored_forms(config: BrokerConfig) -> Iterator[tuple[str, str]]:
    """Yield the name of each TLS or SASL setting that is in a form that Kafka does not read, with a warning."""
    security_keys = {name: key for name in config.static if (key := security_key(name)) is not None}
    if not security_keys:
        return
    listeners = config.listeners
    names = {*(each.name for each in listeners.broker), *listeners.controller_names, listeners.inter_broker}
    scopes = [scope for name in sorted(names) for scope in config.of_listener(name).with_mechanisms()]
    if listeners.controller_names:
        mechanism = config.string("sasl.mechanism.controller.protocol")
        scopes.append(config.of_listener(listeners.controller_names[0]).of(mechanism))
    if config.get(CLIENT_AUTH) != "none":
        for scope in scopes:
            if scope.protocol == "SASL_SSL" and not scope.mechanism and scope.name(CLIENT_AUTH) not in config.static:
                way_out = f"set {scope.name(CLIENT_AUTH)} for that"
                yield CLIENT_AUTH, f"{CLIENT_AUTH} does not apply to SASL_SSL, as in Kafka: {way_out}"
    for name, key in sorted(security_keys.items()):
        if (name == key and key not in _OF_MECHANISM) or any(name in scope.forms(key) for scope in scopes):
            continue
        forms = dict.fromkeys(form for scope in scopes if scope.protocol != "PLAINTEXT" for form in scope.forms(key))
        if any(scope.name(key) == name for scope in scopes):
            correct_forms = " or ".join(form for form in forms if f".{OAUTHBEARER.lower()}." in form)
            yield name, f"{name} applies here, but Kafka ignores it and accepts unsecured tokens: use {correct_forms}"
        elif forms:
            yield name, f"{name} has no effect, as in Kafka: this node reads only {', '.join(forms)}"
        else:
            yield name, f"{name} has no effect, as in Kafka: no listener of this node uses it"
