"""The messages of SASL mechanisms, and `sasl.jaas.config`."""

from __future__ import annotations

import json
from base64 import b64decode, urlsafe_b64encode
from pathlib import Path
from typing import Any

import pytest

from klamm.metadata.scram_keys import keys_of, salted_password
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.server.security.sasl.exchange import AuthenticationError, Identity
from klamm.server.security.sasl.jaas import LoginModule, parse_jaas, parse_jaas_file
from klamm.server.security.sasl.key_set import for_pyjwt
from klamm.server.security.sasl.oauthbearer import OAuthBearerExchange
from klamm.server.security.sasl.plain import PlainExchange
from klamm.server.security.sasl.scram import Credential, ScramExchange
from klamm.server.security.sasl.token_validation import SignedTokens, TokenRules, UnsecuredTokens
from tests.clock import FakeClock
from tests.deferred_io import DeferredIo

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule"


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (f'{PLAIN} required user_a="b c;";', {"user_a": "b c;"}),
        (
            f"{PLAIN}\n  REQUIRED // comment\n  user_a='x' /* user_b='y' */\n  user-c=z ;",
            {"user_a": "x", "user-c": "z"},
        ),
        (f'{PLAIN} required user_a="\\"\\\\\\n";', {"user_a": '"\\\n'}),
        (f"{PLAIN} optional;", {}),
    ],
)
def test_login_modules(text: str, options: dict[str, str]) -> None:
    assert parse_jaas(text) == [LoginModule(PLAIN, options)]


@pytest.mark.parametrize(
    "text",
    ["", f"{PLAIN};", f"{PLAIN} needed;", f"{PLAIN} required user_a=secret", f"{PLAIN} required secret;",
     f'{PLAIN} required user_a="secret;', f"{PLAIN} required user_a=;", "= required;",
     f'{PLAIN} required user_a={" " * 60}"secret;', f"{PLAIN} required user_a=secret!;",
     f"{PLAIN} required user_a=x;secret;", f'{PLAIN} required user_a="x" secret=;', "secret secret;",
     f"{PLAIN} required user_a=5secret;", f"{PLAIN} required; {PLAIN} required;"],
)  # fmt: skip
def test_invalid_login_modules(text: str) -> None:
    with pytest.raises(ValueError) as caught:
        parse_jaas(text)
    assert "secret" not in str(caught.value)


def test_sections_of_a_jaas_file() -> None:
    text = f"""// comment
    KafkaServer {{
      {PLAIN} required
        user_a="x;}}";
      org.apache.kafka.common.security.scram.ScramLoginModule required;
    }};
    Client{{ }};"""
    found = parse_jaas_file(text)
    assert list(found) == ["KafkaServer", "Client"]
    assert found["KafkaServer"][0] == LoginModule(PLAIN, {"user_a": "x;}"})
    for wrong in (f'A {{ {PLAIN} required a="x${{secret}}"; }};', "A {}; A {};", "A {}; secret {}", "A { secret; };"):
        with pytest.raises(ValueError, match="line 1, column") as caught:
            parse_jaas_file(wrong)
        assert "secret" not in str(caught.value)
    for wrong in ("KafkaServer", "KafkaServer {", f"KafkaServer {{ {PLAIN} required; }}", f"{PLAIN} required;"):
        with pytest.raises(ValueError):
            parse_jaas_file(wrong)


def test_plain() -> None:
    exchange = PlainExchange({"alice": "secret"})
    assert exchange.respond(b"alice\0alice\0secret") == b""
    assert exchange.identity == Identity("User:alice")


@pytest.mark.parametrize(
    "data",
    [b"", b"\0alice\0wrong", b"\0bob\0", b"\0\0secret", b"\0bob\0secret", b"bob\0alice\0secret", b"\0alice\0secret\0"],
)
def test_plain_refuses(data: bytes) -> None:
    exchange = PlainExchange({"alice": "secret"})
    with pytest.raises(AuthenticationError) as caught:
        exchange.respond(data)
    assert exchange.identity is None
    assert caught.value.message


class TestScram:
    """The example of RFC 7677."""

    NONCE = "rOprNGfwEbeRWgbNEkqO"
    SALT = b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
    FIRST = f"n,,n=user,r={NONCE}".encode()
    FINAL = (
        b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    )

    def exchange(self, password: str = "pencil") -> ScramExchange:
        keys = keys_of(1, salted_password(1, password, self.SALT, 4096))
        known = {("user", False): Credential(self.SALT, *keys, 4096, Identity("User:user"))}
        return ScramExchange(1, lambda *key: known.get(key), lambda: "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", b"secret")

    def test_a_known_user(self) -> None:
        exchange = self.exchange()
        assert exchange.respond(self.FIRST) == (
            b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
        )
        assert exchange.identity is None
        assert exchange.respond(self.FINAL) == b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        assert exchange.identity == Identity("User:user")

    def test_a_wrong_password(self) -> None:
        exchange = self.exchange("pen")
        exchange.respond(self.FIRST)
        with pytest.raises(AuthenticationError):
            exchange.respond(self.FINAL)

    def test_an_unknown_user_looks_like_a_known_one(self) -> None:
        salts = set()
        for _ in range(2):
            exchange = self.exchange()
            salts.add(exchange.respond(self.FIRST.replace(b"user", b"other")).split(b",")[1])
            with pytest.raises(AuthenticationError) as caught:
                exchange.respond(self.FINAL)
            assert caught.value.message is None
        assert len(salts) == 1

    @pytest.mark.parametrize("salt", [b"1x8k3pq0z9vm2c7t5w4r6y0ab", bytes(range(100))])
    def test_salts_of_unknown_users_have_the_usual_form(self, salt: bytes) -> None:
        exchange = ScramExchange(1, lambda *key: None, lambda: "1", b"secret", lambda: (salt, 8192))
        response = dict(part.split("=", 1) for part in exchange.respond(self.FIRST).decode().split(","))
        found = b64decode(response["s"])
        assert (len(found), found.isalnum(), response["i"]) == (len(salt), salt.isalnum(), "8192")

    def test_another_authorization_id_does_not_show_who_is_known(self) -> None:
        messages = set()
        for name in ("user", "other"):
            with pytest.raises(AuthenticationError) as caught:
                self.exchange().respond(f"n,a=third,n={name},r=1".encode())
            messages.add(caught.value.message)
        assert len(messages) == 1

    @pytest.mark.parametrize("first", [b"", b"y,,n=user,r=1", b"n,,n=us=er,r=1", b"n,,n=user", b"n,a=other,n=user,r=1"])
    def test_invalid_first_messages(self, first: bytes) -> None:
        with pytest.raises(AuthenticationError):
            self.exchange().respond(first)

    def test_another_nonce(self) -> None:
        exchange = self.exchange()
        exchange.respond(self.FIRST)
        with pytest.raises(AuthenticationError):
            exchange.respond(self.FINAL.replace(b"r=r", b"r=s"))


def unsecured(clock: FakeClock, algorithm: str = "none", **claims: Any) -> str:
    now_s = clock.time_ms() / 1000
    parts: list[dict[str, Any]] = [{"alg": algorithm}, {"sub": "alice", "iat": now_s, "exp": now_s + 60, **claims}]
    return "".join(urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)


def message(token: str) -> bytes:
    return f"n,,\x01auth=Bearer {token}\x01\x01".encode()


def test_an_unsecured_token() -> None:
    clock = FakeClock()
    exchange = OAuthBearerExchange(UnsecuredTokens(clock, {}))
    assert exchange.respond(message(unsecured(clock))) == b""
    assert exchange.identity == Identity("User:alice", clock.time_ms() + 60_000)


@pytest.mark.parametrize(
    ("claims", "response"),
    [
        ({"exp": 1}, b'{"status":"invalid_token"}'),
        ({"exp": float("inf")}, b'{"status":"invalid_token"}'),
        ({"exp": "9" * 1000}, b'{"status":"invalid_token"}'),
        ({"exp": ["9"]}, b'{"status":"invalid_token"}'),
        ({"sub": 5}, b'{"status":"invalid_token"}'),
        ({"algorithm": "RS256"}, b'{"status":"invalid_token"}'),
        ({"scope": "read"}, b'{"status":"insufficient_scope", "scope":"[write]"}'),
        ({"scope": 5}, b'{"status":"invalid_token"}'),
    ],
)
def test_refused_unsecured_tokens(claims: dict[str, Any], response: bytes) -> None:
    clock = FakeClock()
    required = {"unsecuredValidatorRequiredScope": "write"}
    exchange = OAuthBearerExchange(UnsecuredTokens(clock, required))
    assert exchange.respond(message(unsecured(clock, **{"scope": ["write"], **claims}))) == response
    with pytest.raises(AuthenticationError) as caught:
        exchange.respond(b"\x01")
    assert caught.value.message == response.decode()
    assert exchange.identity is None


def test_a_nested_unsecured_token() -> None:
    part = urlsafe_b64encode(b"[" * 120_000).decode().rstrip("=")
    exchange = OAuthBearerExchange(UnsecuredTokens(FakeClock(), {}))
    assert exchange.respond(message(f"{part}.{part}.")) == b'{"status":"invalid_token"}'


def test_signed_tokens(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    import jwt
    from cryptography.hazmat.primitives.asymmetric import ec

    keys = [ec.generate_private_key(ec.SECP256R1()) for _ in range(2)]
    file, clock, thread = tmp_path / "keys.json", FakeClock(), DeferredIo()
    public = json.loads(jwt.algorithms.ECAlgorithm.to_jwk(keys[0].public_key()))
    file.write_text(json.dumps({"keys": [{**public, "kid": "1", "alg": "ES256"}]}))
    rules = TokenRules(("kafka",), "issuer")
    validate = SignedTokens(
        Runtime(clock, new_io=lambda *_: thread), rules, lambda: json.loads(file.read_text())["keys"]
    )

    def signed(key: int = 0, kid: str = "1", **claims: Any) -> str:
        now_s = clock.time_ms() // 1000
        usual = {"sub": "alice", "iat": now_s, "exp": now_s + 60, "aud": "kafka", "iss": "issuer"}
        return jwt.encode({**usual, **claims}, for_pyjwt(keys[key], "ES256"), "ES256", {"kid": kid})

    # This token's algorithm does not match the key. Other clients that wait for the keys must still be served.
    unfitting = urlsafe_b64encode(b'{"alg":"EdDSA","kid":"1"}').decode().rstrip("=") + ".e30.eHg"
    before = OAuthBearerExchange(validate).respond(message(unfitting))
    first = OAuthBearerExchange(validate)
    waiting = first.respond(message(signed()))
    assert isinstance(before, Reply) and isinstance(waiting, Reply)
    thread.run_all()
    assert before.result() == b'{"status":"invalid_token"}'
    assert waiting.result() == b""
    assert first.identity is not None and first.identity.principal == "User:alice"
    caplog.set_level("INFO")
    for refused in (
        signed(1),
        signed(aud="other"),
        signed(iss="other"),
        signed(exp=1),
        signed(sub=""),
        signed(kid="2"),
        unfitting,
    ):
        assert OAuthBearerExchange(validate).respond(message(refused)) == b'{"status":"invalid_token"}'
    reasons = "signature", "aud is 'other'", "iss is 'other'", "exp is 1", "sub is ''", "id '2'", "no key for EdDSA"
    assert [reason in line for reason, line in zip(reasons, caplog.messages, strict=True)] == [True] * 7
