"""Creates a listener's SASL mechanisms from its settings."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.metadata.scram_keys import ITERATIONS_MIN, MECHANISMS
from klamm.server.config.listener_settings import AWS_MSK_IAM, JAAS_CONFIG, LOGIN_MODULES, OAUTHBEARER, SERVER_HANDLER
from klamm.server.config.unsupported import SIGNED_TOKENS
from klamm.server.config.values import ConfigError
from klamm.server.security.sasl import jaas
from klamm.server.security.sasl.exchange import Identity
from klamm.server.security.sasl.oauthbearer import OAuthBearerExchange
from klamm.server.security.sasl.plain import PlainExchange
from klamm.server.security.sasl.scram import Credential, ScramExchange
from klamm.server.security.sasl.server import SaslSettings
from klamm.server.security.sasl.token_credentials import TokenCredentials

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.config.listener_settings import ListenerSettings
    from klamm.server.security.sasl.exchange import Mechanism
    from klamm.server.security.sasl.jaas import LoginModule
    from klamm.server.security.sasl.msk_iam import IamLogins
    from klamm.server.security.sasl.oauthbearer import Validate

PLAIN: Final = "PLAIN"
GSSAPI: Final = "GSSAPI"
_OAUTH: Final = "sasl.oauthbearer"
_USER: Final = "user_"


def login_modules(config: BrokerConfig, listener: str, mechanism: str) -> list[LoginModule]:
    """Return the login modules for a mechanism on a listener, from the static settings. Raises ConfigError."""
    return jaas.login_modules(config.of_listener(listener).of(mechanism), config.java_properties)


def sasl_settings(broker: Broker, settings: ListenerSettings) -> SaslSettings:
    """Create the enabled mechanisms and collect the other SASL settings of a listener. Raises ConfigError."""
    enabled = settings.with_mechanisms()[1:]
    return SaslSettings(
        {each.mechanism: _mechanism(broker, each) for each in enabled},
        {each.mechanism: each.get("connections.max.reauth.ms") for each in enabled},
        settings.get("sasl.server.max.receive.size"),
        settings.get("connection.failed.authentication.delay.ms"),
    )


def _mechanism(broker: Broker, settings: ListenerSettings) -> Mechanism:
    name, modules = settings.mechanism, jaas.login_modules(settings, broker.config.java_properties)
    if name == PLAIN:
        return partial(PlainExchange, passwords(modules, PLAIN))
    if name in MECHANISMS:
        code, entropy = MECHANISMS[name], broker.entropy
        tokens = TokenCredentials(broker, code)

        def credential(user: str, is_token: bool) -> Credential | None:
            if is_token:
                return tokens.find(user)
            record = broker.metadata.image.scram_credentials.get((code, user))
            if record is None:
                return None
            identity = Identity(f"User:{user}")
            return Credential(
                bytes(record.salt), bytes(record.stored_key), bytes(record.server_key), record.iterations, identity
            )

        def usual() -> tuple[bytes, int]:
            record = next(iter(broker.metadata.image.scram_credentials.values()), None)
            return (bytes(16), ITERATIONS_MIN) if record is None else (bytes(record.salt), record.iterations)

        return partial(ScramExchange, code, credential, lambda: entropy.uuid().hex(), entropy.uuid(), usual)
    if name == AWS_MSK_IAM:
        return _iam_logins(broker, settings, modules).new_exchange
    if name == OAUTHBEARER and any(module.name == LOGIN_MODULES[AWS_MSK_IAM] for module in modules):
        return partial(OAuthBearerExchange, _iam_logins(broker, settings, modules).validate_token)
    if name == OAUTHBEARER:
        from klamm.server.security.sasl.token_expiry import validate_unexpired

        validate = _tokens(broker, settings, jaas.options_of(modules, "OAuthBearerLoginModule"))
        return partial(OAuthBearerExchange, partial(validate_unexpired, broker, validate))
    if name == GSSAPI:
        from klamm.server.security.sasl.kerberos import Keytab
        from klamm.server.security.sasl.kerberos_names import parse_kerberos_rules

        rules = parse_kerberos_rules(settings.get("sasl.kerberos.principal.to.local.rules"))
        return Keytab(jaas.options_of(modules, "Krb5LoginModule"), settings.name(JAAS_CONFIG), rules).new_exchange
    known = ", ".join([PLAIN, *MECHANISMS, OAUTHBEARER, GSSAPI, AWS_MSK_IAM])
    raise ConfigError(settings.name("sasl.enabled.mechanisms"), name, f"only {known}")


def _iam_logins(broker: Broker, settings: ListenerSettings, modules: list[LoginModule]) -> IamLogins:
    from klamm.server.security.sasl.msk_iam import IamLogins

    if handler := settings.get(SERVER_HANDLER):
        raise ConfigError(settings.name(SERVER_HANDLER), handler, "no value, as this listener verifies IAM logins")
    if not (secret_keys := passwords(modules, AWS_MSK_IAM)):
        expected = f'{LOGIN_MODULES[AWS_MSK_IAM]} with options of the form {_USER}ACCESS_KEY="SECRET_KEY"'
        raise ConfigError(settings.name(JAAS_CONFIG), None, expected)
    return IamLogins(broker, secret_keys)


def _tokens(broker: Broker, settings: ListenerSettings, options: Mapping[str, str]) -> Validate:
    """Return the function that validates OAuth tokens.

    It accepts unsecured tokens, unless Kafka's callback handler for signed tokens is configured.
    """
    from klamm.server.security.sasl.issuer import Issuer
    from klamm.server.security.sasl.key_set import read_keys
    from klamm.server.security.sasl.token_validation import SignedTokens, TokenRules, UnsecuredTokens

    if settings.get(SERVER_HANDLER) not in SIGNED_TOKENS:
        try:
            return UnsecuredTokens(broker.clock, options)
        except ValueError as error:
            raise ConfigError(settings.name(JAAS_CONFIG), None, str(error)) from None
    name, url = settings.name(f"{_OAUTH}.jwks.endpoint.url"), settings.get(f"{_OAUTH}.jwks.endpoint.url")
    if not url:
        raise ConfigError(name, None, "the key set of the issuer")
    for claim in ("audience", "issuer"):
        if not settings.get(f"{_OAUTH}.expected.{claim}") and not settings.get(f"{_OAUTH}.allow.unverified.{claim}"):
            expected = f"the {claim} of the tokens, or {_OAUTH}.allow.unverified.{claim}=true to accept any"
            raise ConfigError(settings.name(f"{_OAUTH}.expected.{claim}"), None, expected)
    issuer = Issuer(name, url, options, broker.config.java_properties)
    if issuer.is_file:
        try:
            read_keys(issuer)
        except ValueError as error:
            raise ConfigError(name, None, f"a readable key set: {error}") from None
    rules = TokenRules(
        settings.get(f"{_OAUTH}.expected.audience"),
        settings.get(f"{_OAUTH}.expected.issuer") or None,
        settings.get(f"{_OAUTH}.clock.skew.seconds"),
        settings.get(f"{_OAUTH}.sub.claim.name"),
        settings.get(f"{_OAUTH}.scope.claim.name"),
        settings.get(f"{_OAUTH}.jwks.endpoint.refresh.ms"),
        settings.get(f"{_OAUTH}.jwks.endpoint.retry.backoff.ms"),
    )
    return SignedTokens(broker.runtime, rules, partial(read_keys, issuer))


def passwords(modules: list[LoginModule], mechanism: str) -> Mapping[str, str]:
    """Return the passwords by user name, from the options of the mechanism's login modules."""
    return {
        option.removeprefix(_USER): value
        for module in reversed(modules)  # so that the first module that lists a user wins
        if module.name == LOGIN_MODULES[mechanism]
        for option, value in module.options.items()
        if option.startswith(_USER)
    }
