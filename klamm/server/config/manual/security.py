"""The documentation of TLS, SASL, ACL and delegation token settings."""

from __future__ import annotations

from typing import Final

from klamm.server.config.manual.row import at_start, live, no_effect, refused, table

SECURITY_ROWS: Final = table(
    live({
        "ssl.key.password": "Password of the private key.",
        "ssl.keystore.certificate.chain": "Certificate chain in PEM form, as text.",
        "ssl.keystore.key": "Private key in PEM form, as text.",
        "ssl.keystore.password": "Password of the key store; PEM files have none.",
        "ssl.keystore.type": "Format of the key store: JKS, PKCS12 or PEM.",
        "ssl.truststore.certificates": "Trusted certificates in PEM form, as text.",
        "ssl.truststore.password":
            "Password of the trust store; without it the integrity of the store is not verified.",
        "ssl.truststore.type": "Format of the trust store: JKS, PKCS12 or PEM.",
    }),
    live(but="the file is reloaded when it is replaced", rows={
        "ssl.keystore.location": "Path of the key store.",
        "ssl.truststore.location": "Path of the trust store.",
    }),
    at_start({
        "connection.failed.authentication.delay.ms":
            "Delay before a connection is closed after a failed authentication.",
        "connections.max.reauth.ms":
            "Maximum duration of a SASL session before the client must authenticate again; 0 means no limit.",
        "delegation.token.expiry.check.interval.ms": "Interval of checks for expired delegation tokens.",
        "delegation.token.expiry.time.ms": "How long a delegation token is valid unless it is renewed.",
        "delegation.token.max.lifetime.ms": "Maximum lifetime of a delegation token, including renewals.",
        "delegation.token.secret.key":
            "Secret for creating and verifying delegation tokens; must be the same on all nodes.",
        "sasl.enabled.mechanisms": "Enabled SASL mechanisms.",
        "sasl.kerberos.principal.to.local.rules":
            "Rules that map Kerberos principals to short names; the first match applies.",
        "sasl.oauthbearer.allow.unverified.audience": "Whether tokens are accepted without an expected audience.",
        "sasl.oauthbearer.allow.unverified.issuer": "Whether tokens are accepted without an expected issuer.",
        "sasl.oauthbearer.client.credentials.client.id": "Client id for the OAuth client credentials grant.",
        "sasl.oauthbearer.client.credentials.client.secret": "Client secret for the OAuth client credentials grant.",
        "sasl.oauthbearer.clock.skew.seconds": "Clock skew allowed when checking a token's timestamps, in seconds.",
        "sasl.oauthbearer.expected.audience": "Accepted audiences; a token must have at least one of them.",
        "sasl.oauthbearer.expected.issuer": "Required issuer of tokens.",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms": "Interval for fetching the keys that verify tokens.",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms": "Initial delay between two attempts to fetch the keys.",
        "sasl.oauthbearer.jwks.endpoint.url": "URL of the keys that verify tokens.",
        "sasl.oauthbearer.scope": "Scope requested from the token endpoint.",
        "sasl.oauthbearer.scope.claim.name": "Name of the claim with the scope of a token.",
        "sasl.oauthbearer.sub.claim.name": "Name of the claim with the subject of a token.",
        "sasl.oauthbearer.token.endpoint.url": "URL of the token endpoint, or of a file with a token.",
        "sasl.server.max.receive.size": "Maximum size of a message before and during SASL authentication.",
        "security.inter.broker.protocol":
            "Security protocol between brokers. Cannot be combined with inter.broker.listener.name.",
        "ssl.allow.dn.changes": "Whether a renewed certificate can have a different distinguished name.",
        "ssl.allow.san.changes": "Whether a renewed certificate can lack alternative names of the old one.",
        "ssl.cipher.suites": "Enabled TLS cipher suites; empty means the defaults of the TLS library.",
        "ssl.client.auth": "Whether client certificates are required, requested, or not used (none).",
        "ssl.enabled.protocols": "Enabled TLS versions.",
        "ssl.endpoint.identification.algorithm":
            "How the host name in the server's certificate is verified; empty disables this.",
        "ssl.principal.mapping.rules":
            "Rules that map distinguished names of certificates to user names; the first match applies.",
    }),
    at_start(
        but=(
            "only Kafka's StandardAuthorizer is available, which also replaces AclAuthorizer and SimpleAclAuthorizer"
        ),
        rows={
        "authorizer.class.name": "Class that authorizes requests; without one, every request is allowed.",
    }),
    at_start(remark="As in Kafka, it needs a listener.name.LISTENER.MECHANISM prefix.", rows={
        "sasl.jaas.config": "JAAS entry with the credentials of a listener's SASL mechanism.",
    }),
    at_start(but="only Kafka's own classes for OAUTHBEARER are available, and JWT assertions are not supported", rows={
        "sasl.login.callback.handler.class": "Class that handles the callbacks of a SASL login.",
        "sasl.oauthbearer.jwt.retriever.class": "Class that retrieves tokens for outgoing connections.",
    }),
    at_start(but="PLAIN, SCRAM and OAUTHBEARER are available between nodes", rows={
        "sasl.mechanism.controller.protocol": "SASL mechanism of connections to controllers.",
        "sasl.mechanism.inter.broker.protocol": "SASL mechanism of connections between brokers.",
    }),
    at_start(but="only Kafka's own handlers are available", rows={
        "sasl.server.callback.handler.class":
            "Class that verifies the credentials of SASL clients, for each listener and mechanism.",
    }),
    at_start(remark="As in Kafka, it only limits outgoing connections, and only if "
                    "ssl.enabled.protocols is empty.", rows={
        "ssl.protocol": "TLS version used to create TLS contexts.",
    }),
    refused("Java classes are not available", {
        "alter.config.policy.class.name": "Class that allows or rejects changes of settings.",
        "create.topic.policy.class.name": "Class that allows or rejects the creation of topics.",
        "principal.builder.class": "Class that derives the principal from an authenticated connection.",
        "sasl.oauthbearer.jwt.validator.class": "Class that validates tokens.",
        "ssl.engine.factory.class": "Class that creates TLS engines.",
        "ssl.trustmanager.algorithm": "Algorithm of the trust manager.",
    }),
    no_effect("no listener has to wait for the ACLs to load", {
        "early.start.listeners":
            "Listeners that open before the authorizer is ready. By default the controller listeners.",
    }),
    no_effect("nodes log in to each other only with PLAIN, SCRAM, a token file or OAuth client credentials", {
        "sasl.client.callback.handler.class": "Class that supplies the credentials of SASL clients of this node.",
        "sasl.kerberos.kinit.cmd": "Path of the kinit command.",
        "sasl.kerberos.min.time.before.relogin":
            "Minimum time between two renewals of a Kerberos login, in milliseconds.",
        "sasl.kerberos.service.name": "Kerberos name of the service that the brokers run as.",
        "sasl.kerberos.ticket.renew.jitter":
            "Random part added to the renewal time of Kerberos tickets, as a fraction.",
        "sasl.kerberos.ticket.renew.window.factor":
            "Fraction of the lifetime of a Kerberos ticket after which it is renewed.",
        "sasl.login.class": "Class that performs the SASL login.",
        "sasl.oauthbearer.assertion.algorithm": "Algorithm that signs the assertion sent to the OAuth token endpoint.",
        "sasl.oauthbearer.assertion.claim.aud": "Audience claim of the assertion.",
        "sasl.oauthbearer.assertion.claim.exp.seconds": "Seconds from now at which the assertion expires.",
        "sasl.oauthbearer.assertion.claim.iss": "Issuer claim of the assertion.",
        "sasl.oauthbearer.assertion.claim.jti.include": "Whether the assertion has a unique id.",
        "sasl.oauthbearer.assertion.claim.nbf.seconds": "Seconds before now from which the assertion is valid.",
        "sasl.oauthbearer.assertion.claim.sub": "Subject claim of the assertion.",
        "sasl.oauthbearer.assertion.file": "File with the assertion to send.",
        "sasl.oauthbearer.assertion.private.key.file": "PEM file with the private key that signs the assertion.",
        "sasl.oauthbearer.assertion.private.key.passphrase": "Passphrase of the key that signs the assertion.",
        "sasl.oauthbearer.assertion.template.file": "File with a template for the headers and claims of the assertion.",
    }),
    no_effect("klamm fetches tokens and keys from the issuer on demand, with a timeout of 10 seconds", {
        "sasl.login.connect.timeout.ms": "Timeout for connecting to the OAuth provider.",
        "sasl.login.read.timeout.ms": "Timeout for reading from the OAuth provider.",
        "sasl.login.refresh.buffer.seconds":
            "Minimum time between the refresh and the expiry of a credential, in seconds.",
        "sasl.login.refresh.min.period.seconds": "Minimum time before a credential is refreshed, in seconds.",
        "sasl.login.refresh.window.factor": "Fraction of the lifetime of a credential after which it is refreshed.",
        "sasl.login.refresh.window.jitter":
            "Maximum random fraction of the lifetime of a credential that is added to the refresh time.",
        "sasl.login.retry.backoff.max.ms": "Maximum delay between two attempts to log in at the OAuth provider.",
        "sasl.login.retry.backoff.ms": "Initial delay between two attempts to log in at the OAuth provider.",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": "Maximum delay between two attempts to fetch the keys.",
    }),
    no_effect("Java classes are not available", {
        "security.providers": "Classes that supply security algorithms.",
    }),
    no_effect("klamm uses OpenSSL for TLS", {
        "ssl.keymanager.algorithm": "Algorithm of the key manager.",
        "ssl.provider": "Security provider of TLS connections.",
        "ssl.secure.random.implementation": "Random number generator of TLS connections.",
    }),
)  # fmt: skip
