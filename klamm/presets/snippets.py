"""What clients need to connect, in the words of their libraries."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from klamm.presets.certificates import STORE_PASSWORD, Files
from klamm.presets.preset import MECHANISMS, USER, USERS, Preset
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.server.config.sources.properties import escape_for_java
from klamm.server.security.node_secret import jaas_config

_TOKENS: Final = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"


def properties(preset: Preset, bootstrap: str) -> str:
    """For Java clients and Kafka's tools (`--command-config`)."""
    return "".join(f"{name}={escape_for_java(value)}\n" for name, value in java_settings(preset, bootstrap).items())


def is_klamms(text: str, host: str) -> bool:
    """Whether `properties` has returned this text, for any kinds of `--secure` and any folder.

    Without TLS and SASL, only the address shows it: it has klamm's default host, or `host`.
    """
    given = {name: value for name, _, value in (line.partition("=") for line in text.splitlines())}
    bootstrap, protocol = given.get("bootstrap.servers", ""), given.get("security.protocol", "")
    mechanism = given.get("sasl.mechanism", "") if "SASL" in protocol else ""
    if (
        not mechanism
        and protocol != "SSL"
        and (protocol != "PLAINTEXT" or not bootstrap.startswith((DEFAULT_HOST, host)))
    ):
        return False
    token_url = given.get("sasl.oauthbearer.token.endpoint.url", "")
    if (mechanism or token_url) and mechanism not in MECHANISMS.values():
        return False
    files = Files.of(Path()) if "SSL" in protocol else None
    preset = Preset(protocol, mechanism, {}, files, "ssl.keystore.type" in given, token_url)
    expected = java_settings(preset, bootstrap)
    return list(given) == list(expected) and all(given[name].endswith(value) for name, value in expected.items())


def java_settings(preset: Preset, bootstrap: str) -> dict[str, str]:
    lines = {"bootstrap.servers": bootstrap, "security.protocol": preset.protocol}
    if preset.files is not None:
        lines |= {
            "ssl.truststore.location": str(preset.files.trust_store),
            "ssl.truststore.password": STORE_PASSWORD,
            "ssl.truststore.type": "PKCS12",
        }
        if preset.has_client_certificate:
            lines |= {
                "ssl.keystore.location": str(preset.files.client_store),
                "ssl.keystore.password": STORE_PASSWORD,
                "ssl.keystore.type": "PKCS12",
            }
    if preset.token_url:
        lines |= {
            "sasl.mechanism": preset.mechanism,
            "sasl.oauthbearer.token.endpoint.url": preset.token_url,
            "sasl.login.callback.handler.class": _TOKENS,
            "sasl.jaas.config": jaas_config(preset.mechanism, {"clientId": USER, "clientSecret": USERS[USER]}),
        }
    elif preset.mechanism:
        lines |= {
            "sasl.mechanism": preset.mechanism,
            "sasl.jaas.config": jaas_config(preset.mechanism, {"username": USER, "password": USERS[USER]}),
        }
    return lines


def librdkafka(preset: Preset, bootstrap: str) -> dict[str, str]:
    """For clients on librdkafka: Python, C, .NET, PHP, Ruby."""
    settings = {"bootstrap.servers": bootstrap, "security.protocol": preset.protocol}
    if preset.files is not None:
        settings["ssl.ca.location"] = str(preset.files.authority)
        if preset.has_client_certificate:
            settings["ssl.certificate.location"] = str(preset.files.client)
            settings["ssl.key.location"] = str(preset.files.client_key)
    if preset.token_url:
        settings |= {
            "sasl.mechanism": preset.mechanism,
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": preset.token_url,
            "sasl.oauthbearer.client.id": USER,
            "sasl.oauthbearer.client.secret": USERS[USER],
        }
    elif preset.mechanism:
        settings |= {"sasl.mechanism": preset.mechanism, "sasl.username": USER, "sasl.password": USERS[USER]}
    return settings


def snippets(preset: Preset, bootstrap: str) -> str:
    """Code for five languages."""
    return "\n\n".join(
        (
            f"# Java, and Kafka's tools with --command-config{_java_option(preset)}\n"
            f"{properties(preset, bootstrap).rstrip()}",
            f"# Python (confluent-kafka)\nProducer({json.dumps(librdkafka(preset, bootstrap), indent=4)})",
            f"// JavaScript (kafkajs)\n{_kafkajs(preset, bootstrap)}",
            f"// Go (franz-go)\n{_franz_go(preset, bootstrap)}",
            f"// Rust (rdkafka)\n{_rust(preset, bootstrap)}",
        )
    )


def _java_option(preset: Preset) -> str:
    if not preset.token_url:
        return ""
    return f"; KAFKA_OPTS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={preset.token_url}"


def _kafkajs(preset: Preset, bootstrap: str) -> str:
    parts = [f"brokers: {json.dumps(bootstrap.split(','))}"]
    if preset.files is not None:
        files = {"ca": preset.files.authority}
        if preset.has_client_certificate:
            files |= {"cert": preset.files.client, "key": preset.files.client_key}
        read = ", ".join(f"{name}: fs.readFileSync({json.dumps(str(path))})" for name, path in files.items())
        parts.append(f"ssl: {{ {read} }}")
    if preset.token_url:
        body = f"grant_type=client_credentials&client_id={USER}&client_secret={USERS[USER]}"
        fetched = f"await (await fetch({json.dumps(preset.token_url)}, {{ method: 'POST', body: '{body}' }})).json()"
        provider = f"async () => ({{ value: ({fetched}).access_token }})"
        parts.append(f"sasl: {{ mechanism: 'oauthbearer', oauthBearerProvider: {provider} }}")
    elif preset.mechanism:
        login = f"username: {json.dumps(USER)}, password: {json.dumps(USERS[USER])}"
        parts.append(f"sasl: {{ mechanism: {json.dumps(preset.mechanism.lower())}, {login} }}")
    return f"new Kafka({{ {', '.join(parts)} }})"


def _franz_go(preset: Preset, bootstrap: str) -> str:
    lines, options = [], [f"kgo.SeedBrokers({', '.join(map(json.dumps, bootstrap.split(',')))})"]
    if preset.files is not None:
        lines += [
            f"ca, _ := os.ReadFile({json.dumps(str(preset.files.authority))})",
            "pool := x509.NewCertPool()",
            "pool.AppendCertsFromPEM(ca)",
        ]
        config = "RootCAs: pool"
        if preset.has_client_certificate:
            paths = f"{json.dumps(str(preset.files.client))}, {json.dumps(str(preset.files.client_key))}"
            lines.append(f"certificate, _ := tls.LoadX509KeyPair({paths})")
            config += ", Certificates: []tls.Certificate{certificate}"
        options.append(f"kgo.DialTLSConfig(&tls.Config{{{config}}})")
    if preset.token_url:
        lines += [
            f"config := clientcredentials.Config{{ClientID: {json.dumps(USER)}, ClientSecret: "
            f"{json.dumps(USERS[USER])}, TokenURL: {json.dumps(preset.token_url)}}} // golang.org/x/oauth2",
        ]
        options.append(
            "kgo.SASL(oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) { "
            "token, err := config.Token(ctx); if err != nil { return oauth.Auth{}, err }; "
            "return oauth.Auth{Token: token.AccessToken}, nil }))"
        )
    elif preset.mechanism:
        login = f"{{User: {json.dumps(USER)}, Pass: {json.dumps(USERS[USER])}}}"
        kind = "plain.Auth" + login + ".AsMechanism()" if preset.mechanism == "PLAIN" else (
            "scram.Auth" + login + ".AsSha512Mechanism()"
        )  # fmt: skip
        options.append(f"kgo.SASL({kind})")
    return "\n".join([*lines, f"kgo.NewClient({', '.join(options)})"])


def _rust(preset: Preset, bootstrap: str) -> str:
    settings = librdkafka(preset, bootstrap).items()
    return "ClientConfig::new()" + "".join(f"\n    .set({json.dumps(k)}, {json.dumps(v)})" for k, v in settings)
