"""A table of how Kafka 4.4 handles each form of each security setting, and unusual certificates and tokens.

@DIR@ stands for the folder of `Credentials`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from compat.features.security.credentials import REFUSED, STORES, Client

ALONE, LISTENER, MECHANISM, JAAS_FILE = "alone", "listener", "mechanism", "jaas-file"
NEW_LISTENER, CHANGED = "new-listener", "changed"
"""Dynamic settings: with a listener that is added, and for one that is open."""

PACKAGE: Final = "org.apache.kafka.common.security"
PLAIN_MODULE: Final = f"{PACKAGE}.plain.PlainLoginModule required"
TOKEN_MODULE: Final = f"{PACKAGE}.oauthbearer.OAuthBearerLoginModule required"
VALIDATOR: Final = f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler"
JAAS, HANDLER = "sasl.jaas.config", "sasl.server.callback.handler.class"


class Kind(NamedTuple):
    """A kind of listener. `settings` get its prefix; `user` is the name of the default client."""

    protocol: str
    mechanism: str
    user: str
    settings: Mapping[str, str] = {}


_TOKENS: Final = {"sasl.enabled.mechanisms": "OAUTHBEARER"}
_LOGIN: Final = f'{TOKEN_MODULE} unsecuredLoginStringClaim_sub="node"'
TLS: Final = Kind("SSL", "", "CN=app,O=Good")
PLAIN: Final = Kind("SASL_PLAINTEXT", "PLAIN", "app")
PLAIN_TLS: Final = Kind("SASL_SSL", "PLAIN", "app")
UNSECURED: Final = Kind("SASL_PLAINTEXT", "OAUTHBEARER", "app", {**_TOKENS, f"oauthbearer.{JAAS}": f"{_LOGIN};"})
SIGNED: Final = UNSECURED._replace(settings={**UNSECURED.settings, f"oauthbearer.{HANDLER}": VALIDATOR})

LENIENT: Final = {
    "ssl.keystore.type": "PEM",
    "ssl.keystore.location": "@DIR@/broker.pem",
    "ssl.truststore.type": "PEM",
    "ssl.truststore.location": "@DIR@/all.crt",
    "ssl.client.auth": "requested",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "sasl.oauthbearer.jwks.endpoint.url": "file:@DIR@/all.json",
    "sasl.oauthbearer.allow.unverified.audience": "true",
    "sasl.oauthbearer.allow.unverified.issuer": "true",
    "sasl.oauthbearer.clock.skew.seconds": "1000",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:app",
    "allow.everyone.if.no.acl.found": "true",
    "delegation.token.secret.key": "key",
    "connection.failed.authentication.delay.ms": "0",
}
"""The settings without a prefix, which let in all clients of RESTRICTIONS."""
LONG_PASSWORD: Final = "p" * 3000
SECTION: Final = f"""{PLAIN_MODULE} user_app="secret" user_bob="secret" user_long="{LONG_PASSWORD}";
    {PACKAGE}.scram.ScramLoginModule required;"""
"""The section KafkaServer of the JAAS file."""


class Restriction(NamedTuple):
    """With `key`=`value` in one of `forms`, `refused` is refused. In the forms `ignored` it is served as `name`."""

    kind: Kind
    key: str
    value: str
    refused: Client
    name: str
    forms: tuple[str, ...]
    ignored: tuple[str, ...] = ()
    served: Client = Client()


_APP: Final = TLS.user
_OF_LISTENER: Final = (ALONE, LISTENER, NEW_LISTENER)
_ALL: Final = (*_OF_LISTENER, MECHANISM)
_OAUTH: Final = "sasl.oauthbearer"
_V12, _V13 = {"ssl.enabled.protocols": "TLSv1.2"}, {"ssl.enabled.protocols": "TLSv1.3"}
_SUITES: Final = "TLS_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
_NO_CERTIFICATE, _STRANGER, _BOB = Client(""), Client("stranger.pem"), Client(user="bob")

RESTRICTIONS: Final = (
    Restriction(TLS, "ssl.client.auth", "required", _NO_CERTIFICATE, "ANONYMOUS", _OF_LISTENER),
    # Kafka ignores the dynamic value for a new listener with SASL_SSL; klamm applies it.
    Restriction(PLAIN_TLS, "ssl.client.auth", "required", _NO_CERTIFICATE, "app", (LISTENER,), (ALONE, MECHANISM)),
    Restriction(
        TLS, "ssl.truststore.location", "@DIR@/ca.crt", _STRANGER, "CN=stranger,O=Good", (*_OF_LISTENER, CHANGED)
    ),
    Restriction(TLS, "ssl.enabled.protocols", "TLSv1.3", Client(tls=_V12), _APP, _OF_LISTENER),
    Restriction(PLAIN_TLS, "ssl.enabled.protocols", "TLSv1.3", Client(tls=_V12), "app", _OF_LISTENER, (MECHANISM,)),
    Restriction(
        TLS, "ssl.cipher.suites", _SUITES, Client(tls={"ssl.cipher.suites": "TLS_AES_256_GCM_SHA384"}), _APP,
        _OF_LISTENER,
    ),
    Restriction(
        TLS, "ssl.cipher.suites", _SUITES, Client(tls={"ssl.cipher.suites": "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"}),
        _APP, (LISTENER, NEW_LISTENER), served=Client(tls=_V12),
    ),
    Restriction(
        TLS, "ssl.principal.mapping.rules", "RULE:^(.*,O=Good)$/$1/", Client("guest.pem"), "CN=guest,O=Bad",
        _OF_LISTENER,
    ),
    Restriction(
        PLAIN, "sasl.enabled.mechanisms", "PLAIN", Client(mechanism="SCRAM-SHA-256"), "app", _OF_LISTENER, (MECHANISM,)
    ),
    Restriction(
        PLAIN, JAAS, f'{PLAIN_MODULE} user_app="secret";', _BOB, "bob", (MECHANISM, JAAS_FILE, NEW_LISTENER),
        (ALONE, LISTENER),
    ),
    Restriction(
        PLAIN, "sasl.server.max.receive.size", "2000", Client(user="long", password=LONG_PASSWORD), "long",
        _OF_LISTENER, (MECHANISM,),
    ),
    Restriction(PLAIN, "connections.max.reauth.ms", "1500", Client(pause_s=1.6), "app", _ALL),
    Restriction(UNSECURED, HANDLER, VALIDATOR, Client(key=""), "app", (MECHANISM, NEW_LISTENER)),
    Restriction(
        UNSECURED, JAAS, f'{_LOGIN} unsecuredValidatorRequiredScope="read";', Client(key="", claims={"scope": ["x"]}),
        "app", (MECHANISM, JAAS_FILE, NEW_LISTENER), served=Client(key=""),
    ),
    Restriction(SIGNED, f"{_OAUTH}.jwks.endpoint.url", "file:@DIR@/first.json", Client(key="second"), "app", _ALL),
    Restriction(SIGNED, f"{_OAUTH}.expected.issuer", "idp", Client(claims={"iss": "other"}), "app", _ALL),
    Restriction(SIGNED, f"{_OAUTH}.expected.audience", "a,kafka", Client(claims={"aud": "other"}), "app", _ALL),
    Restriction(SIGNED, f"{_OAUTH}.clock.skew.seconds", "10", Client(claims={"nbf": 200}), "app", _ALL),
    Restriction(SIGNED, f"{_OAUTH}.sub.claim.name", "azp", Client(claims={"azp": None}), "app", _ALL),
    Restriction(SIGNED, f"{_OAUTH}.scope.claim.name", "roles", Client(claims={"roles": ["a", "a"]}), "app", _ALL),
    Restriction(
        PLAIN, "allow.everyone.if.no.acl.found", "false", _BOB._replace(topic="t"), "bob", (ALONE,), (LISTENER,),
        served=Client(topic="t"),
    ),
)  # fmt: skip


class Listener(NamedTuple):
    """Further `settings` of one listener, without its prefix; and the name that it gives each client."""

    what: str
    kind: Kind
    settings: Mapping[str, str]
    names: tuple[tuple[Client, str], ...]
    section: str = ""
    """Its section in the JAAS file."""


def _rule(rules: str, app: str, umlaut: str) -> Listener:
    names = (Client(), app), (Client("umlaut.pem"), umlaut)
    return Listener(rules, TLS, {"ssl.principal.mapping.rules": rules}, names)


def _trust(file: str, kind: str, member: str = "CN=member", *, has_password: bool = True) -> Listener:
    settings = {"ssl.truststore.location": str(STORES / file), "ssl.truststore.type": kind}
    settings |= {"ssl.truststore.password": "store-word"} if has_password else {}
    names = (Client(str(STORES / "member.pem")), member), (Client(str(STORES / "neighbour.pem")), REFUSED)
    what = f"trust store {file}{'' if has_password else ' without a password'}"
    return Listener(what, TLS, {**settings, "ssl.client.auth": "required"}, names)


def _key(file: str, kind: str) -> Listener:
    password = "ssl.key.password" if kind == "PEM" else "ssl.keystore.password"
    settings = {"ssl.keystore.location": str(STORES / file), "ssl.keystore.type": kind, password: "store-word"}
    names = (Client(), _APP), (Client(tls={"ssl.truststore.location": "@DIR@/ca.crt"}), REFUSED)
    return Listener(f"key store {file}", TLS, settings, names)


def _claims(name: str, key: str = "first", **claims: object) -> tuple[Client, str]:
    return Client(key=key, claims=claims), name


def _password(text: str, right: str, wrong: str) -> Listener:
    names = (Client(password=right), "app"), (Client(password=wrong), REFUSED)
    return Listener(f"JAAS file with {text}", PLAIN, {}, names, f"{PLAIN_MODULE} {text};")


SUPER_USERS: Final = Listener(
    "super.users", PLAIN, {"super.users": "User:bob"}, ((Client(topic="t"), "app"), (_BOB._replace(topic="t"), REFUSED))
)
"""Of the broker that allows nothing without an ACL: only the setting without a prefix applies."""
_UMLAUT: Final = "m\u00fcller"
LISTENERS: Final = (
    _rule(r"RULE:^CN=(?<user>[^,]+).*$/${user}/", "app", _UMLAUT),
    _rule(r"RULE:^CN=(\w+),.*$/$1/U", "APP", REFUSED),
    _rule(r"RULE:^CN=(\p{Alpha}+),.*$/$1/,RULE:^CN=(\p{L}+),O=\w+$/$1x/", "app", f"{_UMLAUT}x"),
    _rule(r"RULE:^\QCN=\E([a-z&&[^m]]++).*\z/$10/,,DEFAULT", "app0", f"CN={_UMLAUT},O=Good"),
    _rule("RULE:(?i)^cn=(A)(x)?.*$/$1$2$3/,RULE:.*/twice/", "a$3", "twicetwice"),
    _rule("RULE:^CN=(a.*)$/${missing}/,DEFAULT", REFUSED, f"CN={_UMLAUT},O=Good"),
    _rule(r"RULE:(?U)^CN=([\w+--~~]+?),O=.*$/$1/", "app", _UMLAUT),
    _rule("", REFUSED, REFUSED),
    _trust("both.p12", "PKCS12"),
    _trust("both.jceks", "JCEKS"),
    _trust("rc2.p12", "JKS"),
    _trust("unmarked.p12", "PKCS12", REFUSED),
    _trust("both.p12", "PKCS12", REFUSED, has_password=False),
    _trust("open.p12", "PKCS12", has_password=False),
    _trust("trusted.pem", "PEM", has_password=False),
    _key("both.p12", "PKCS12"),
    _key("both.jceks", "JCEKS"),
    _key("rc2-128.pem", "PEM"),
    _key("3des.pem", "PEM"),
    Listener(
        "old certificates", TLS, {"ssl.keystore.location": "@DIR@/sha1.pem", "ssl.client.auth": "required"},
        (
            (Client("sha1.pem"), "CN=sha1"), (Client("rsa1024.pem"), "CN=rsa1024"), (Client("md5.pem"), REFUSED),
            (Client("md5.pem", _V12), REFUSED), (Client("expired.pem"), REFUSED),
        ),
    ),
    Listener(
        "a short key", TLS, _trust("both.p12", "PKCS12").settings,
        ((Client(str(STORES / "rsa512.pem"), _V12), REFUSED),),
    ),
    Listener(
        "no versions", TLS, {"ssl.enabled.protocols": "", "ssl.protocol": "TLSv1.2"},
        ((Client(tls=_V12), _APP), (Client(tls=_V13), _APP)),
    ),
    _password('user_app="${app.password}!"', "from-java!", "${app.password}!"),
    _password(r'user_app="\101\a\400\q"', "A\a 0q", "101a400q"),
    _password("user_app=a*b / user_app=comment\n", "a*b", "comment"),
    _password(f'user_app="first"; {PLAIN_MODULE} user_app="second"', "first", "second"),
    Listener(
        "no properties in a setting", PLAIN, {f"plain.{JAAS}": f'{PLAIN_MODULE} user_app="${{app.password}}";'},
        ((Client(password="${app.password}"), "app"), (Client(password="from-java"), REFUSED)),
    ),
    Listener(
        "signed tokens", SIGNED, {f"{_OAUTH}.expected.audience": "kafka", f"{_OAUTH}.clock.skew.seconds": "30"},
        (
            _claims("app", "second"), _claims("app", "curve"), _claims(REFUSED, "short"), _claims(REFUSED, ""),
            (Client(header={"kid": None}), "app"), (Client(key="second", header={"kid": None}), REFUSED),
            (Client(key="curve", header={"kid": None}), "app"), (Client(header={"kid": "second"}), REFUSED),
            (Client(header={"kid": "secrets"}), REFUSED), (Client(header={"crit": ["x"], "x": 1}), REFUSED),
            _claims("app", iat=120), _claims(REFUSED, iat=900), _claims(REFUSED, iat=None), _claims(REFUSED, exp=None),
            _claims(REFUSED, iat=-99, exp=-60), _claims("app", nbf=20), _claims(REFUSED, nbf=90),
            _claims("app", aud=["x", "kafka"]), _claims(REFUSED, aud=None), _claims(REFUSED, aud=["kafka", 1]),
            _claims("app", iss=None), _claims("app", sub=" app "), _claims(REFUSED, sub=" "), _claims(REFUSED, sub=5),
            _claims("app", scope=None), _claims("app", scope="a a"), _claims(REFUSED, scope=""),
            _claims(REFUSED, jti=5), _claims(REFUSED, iss=5),
        ),
    ),
    Listener(
        "unsecured tokens", UNSECURED,
        {
            f"oauthbearer.{HANDLER}":
                f"{PACKAGE}.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
            f"oauthbearer.{JAAS}": f'{_LOGIN} unsecuredValidatorRequiredScope="read" '
                'unsecuredValidatorPrincipalClaimName="azp" unsecuredValidatorAllowableClockSkewMs="60000";',
        },
        (
            _claims("client", "", azp="client"), _claims(REFUSED, "", azp=" "), _claims(REFUSED, "first"),
            _claims("app", "", scope=" read "), _claims(REFUSED, "", scope="read write"), _claims("app", "", iat=30),
            _claims(REFUSED, "", iat=120), _claims("app", "", iat=None), _claims(REFUSED, "", iat=-200, exp=-100),
        ),
    ),
)  # fmt: skip
