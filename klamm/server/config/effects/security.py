"""Effects of the settings of TLS, SASL, delegation tokens and ACLs."""

from __future__ import annotations

from typing import Final

from klamm.server.config.effects.effect import Group, at_start, live, no_effect, refused

_TOKENS: Final = "server/security/test_delegation_tokens.py::test_settings_of_tokens"
_SASL: Final = "server/security/test_sasl_listener.py"
_TLS: Final = "server/security/test_tls.py"
_CHANGES: Final = "server/security/test_listener_changes.py"
_NODE_TOKENS: Final = "server/security/test_outgoing.py::test_a_node_gets_its_token_from_the_issuer"
_OAUTH: Final = f"{_SASL}::test_signed_tokens_of_an_issuer"
_BETWEEN_NODES: Final = "server/security/test_protected_cluster.py::test_nodes_authenticate_to_each_other"

SECURITY_EFFECTS: Final[tuple[Group, ...]] = (
    at_start(
        "server/security/test_standard_authorizer.py::test_a_node_with_an_authorizer", "authorizer.class.name",
        but="only Kafka's StandardAuthorizer is available, which also replaces AclAuthorizer and SimpleAclAuthorizer",
    ),
    refused(
        "Java classes are not available",
        "alter.config.policy.class.name", "create.topic.policy.class.name", "principal.builder.class",
        "sasl.oauthbearer.jwt.validator.class", "ssl.engine.factory.class", "ssl.trustmanager.algorithm",
    ),
    no_effect("no listener has to wait for the access rules", "early.start.listeners"),
    no_effect("Java classes are not available", "security.providers"),
    at_start(
        _TOKENS,
        "delegation.token.expiry.check.interval.ms", "delegation.token.expiry.time.ms",
        "delegation.token.max.lifetime.ms", "delegation.token.secret.key",
    ),
    at_start(f"{_SASL}::test_a_client_logs_in_again_before_its_session_ends", "connections.max.reauth.ms"),
    at_start(
        f"{_SASL}::test_limits_for_clients_that_are_not_authenticated",
        "connection.failed.authentication.delay.ms", "sasl.server.max.receive.size",
    ),
    at_start(f"{_SASL}::test_clients_with_a_password_are_served", "sasl.enabled.mechanisms"),
    at_start(
        "server/security/test_kerberos.py::test_rules_change_the_name", "sasl.kerberos.principal.to.local.rules"
    ),
    at_start(
        _OAUTH,
        "sasl.oauthbearer.allow.unverified.audience", "sasl.oauthbearer.allow.unverified.issuer",
        "sasl.oauthbearer.clock.skew.seconds", "sasl.oauthbearer.scope.claim.name",
        "sasl.oauthbearer.expected.audience", "sasl.oauthbearer.expected.issuer",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms", "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "sasl.oauthbearer.jwks.endpoint.url", "sasl.oauthbearer.sub.claim.name",
    ),
    at_start(
        _OAUTH, "sasl.server.callback.handler.class",
        but="only Kafka's own handlers are available",
    ),
    at_start(
        _BETWEEN_NODES,
        "sasl.mechanism.controller.protocol", "sasl.mechanism.inter.broker.protocol",
        but="PLAIN, SCRAM and OAUTHBEARER are available between nodes",
    ),
    at_start(_BETWEEN_NODES, "security.inter.broker.protocol", "ssl.endpoint.identification.algorithm"),
    at_start(
        _NODE_TOKENS, "sasl.jaas.config",
        but="as in Kafka, it needs the prefix listener.name.<listener>.<mechanism>.",
    ),
    at_start(
        _NODE_TOKENS,
        "sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.credentials.client.secret",
        "sasl.oauthbearer.scope", "sasl.oauthbearer.token.endpoint.url",
    ),
    at_start(
        _NODE_TOKENS, "sasl.login.callback.handler.class", "sasl.oauthbearer.jwt.retriever.class",
        but="only Kafka's own classes for OAUTHBEARER are available, without assertions",
    ),
    no_effect(
        "nodes authenticate to each other with PLAIN, SCRAM, or a token from a file or for client credentials",
        "sasl.client.callback.handler.class", "sasl.kerberos.kinit.cmd", "sasl.kerberos.min.time.before.relogin",
        "sasl.kerberos.service.name", "sasl.kerberos.ticket.renew.jitter", "sasl.kerberos.ticket.renew.window.factor",
        "sasl.login.class", "sasl.oauthbearer.assertion.algorithm", "sasl.oauthbearer.assertion.claim.aud",
        "sasl.oauthbearer.assertion.claim.exp.seconds", "sasl.oauthbearer.assertion.claim.iss",
        "sasl.oauthbearer.assertion.claim.jti.include", "sasl.oauthbearer.assertion.claim.nbf.seconds",
        "sasl.oauthbearer.assertion.claim.sub", "sasl.oauthbearer.assertion.file",
        "sasl.oauthbearer.assertion.private.key.file", "sasl.oauthbearer.assertion.private.key.passphrase",
        "sasl.oauthbearer.assertion.template.file",
    ),
    no_effect(
        "the issuer is asked when a connection needs a token or a key, with a timeout of 10 seconds",
        "sasl.login.connect.timeout.ms", "sasl.login.read.timeout.ms", "sasl.login.refresh.buffer.seconds",
        "sasl.login.refresh.min.period.seconds", "sasl.login.refresh.window.factor", "sasl.login.refresh.window.jitter",
        "sasl.login.retry.backoff.max.ms", "sasl.login.retry.backoff.ms",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    ),
    live(
        f"{_TLS}::test_key_stores",
        "ssl.key.password", "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.keystore.password",
        "ssl.keystore.type",
    ),
    live(
        f"{_CHANGES}::test_new_connections_use_changed_stores", "ssl.keystore.location", "ssl.truststore.location",
        but="a file that is replaced is read again",
    ),
    live(
        f"{_TLS}::test_certificates_of_clients",
        "ssl.truststore.certificates", "ssl.truststore.password", "ssl.truststore.type",
    ),
    at_start(f"{_TLS}::test_certificates_of_clients", "ssl.client.auth", "ssl.principal.mapping.rules"),
    at_start(f"{_TLS}::test_versions_and_cipher_suites", "ssl.cipher.suites", "ssl.enabled.protocols"),
    at_start(
        f"{_TLS}::test_the_protocol_only_limits_clients", "ssl.protocol",
        but="as in Kafka, it only limits outgoing connections, and only if ssl.enabled.protocols is empty",
    ),
    at_start(f"{_CHANGES}::test_names_of_a_new_certificate", "ssl.allow.dn.changes", "ssl.allow.san.changes"),
    no_effect("TLS is that of OpenSSL", "ssl.keymanager.algorithm", "ssl.provider", "ssl.secure.random.implementation"),
)  # fmt: skip
