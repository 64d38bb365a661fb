"""Limits a TLS context to the versions, cipher suites and certificates that Java accepts with the same settings."""

from __future__ import annotations

import ssl
import sys
from typing import TYPE_CHECKING, Any, Final

from asn1crypto import pem
from asn1crypto.x509 import Certificate, CertificateAux

from klamm.server.config.values import ConfigError

if TYPE_CHECKING:
    from klamm.server.security.tls.stores import StoreSettings

_PROTOCOLS, _SUITES = "ssl.enabled.protocols", "ssl.cipher.suites"
_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
"""The supported TLS versions by their Java names. Older versions are left out, because Java has disabled them."""
_SUITES_OF_13: Final = ("TLS_AES_", "TLS_CHACHA20_")
_KEY_BITS_MIN: Final = {"rsa": 1024, "dsa": 1024, "ec": 224}
_BROKEN_HASHES: Final = ("md2", "md4", "md5")


class _Checked:
    """A mixin that fails a handshake which OpenSSL has accepted but Java would reject."""

    def do_handshake(self: Any, *arguments: Any) -> None:
        super().do_handshake(*arguments)  # type: ignore[misc]
        allowed = self.context.suites_of_13
        if allowed and self.version() == "TLSv1.3" and self.cipher()[0] not in allowed:
            raise ssl.SSLError(0, f"the cipher suite {self.cipher()[0]} is not in {_SUITES}")
        if self.context.verify_mode is not ssl.CERT_NONE:
            # The method is public since Python 3.13.
            chain = [each.public_bytes() for each in self._sslobj.get_verified_chain() or ()]
            _check_strength(chain)
            if self.server_side and len(chain) > 1:
                _check_may_sign(chain[0])


class _CheckedObject(_Checked, ssl.SSLObject):
    pass


class _CheckedSocket(_Checked, ssl.SSLSocket):
    pass


class JavaContext(ssl.SSLContext):
    """An SSL context that accepts the same handshakes as Java.

    Java allows SHA-1 in certificates, but OpenSSL allows it only at security level 0, which removes all other limits
    too. So this context uses level 0, and `_Checked` enforces Java's limits after the handshake.
    """

    sslobject_class, sslsocket_class = _CheckedObject, _CheckedSocket
    suites_of_13: tuple[str, ...] = ()

    def limit(self, settings: StoreSettings) -> None:
        """Restrict the TLS versions and cipher suites according to `settings`. Raises ConfigError."""
        names, listed = settings.get(_PROTOCOLS), settings.get(_SUITES)
        if not names:  # Java's defaults: `ssl.protocol` only limits clients
            is_limited = self.protocol == ssl.PROTOCOL_TLS_CLIENT and settings.get("ssl.protocol") == "TLSv1.2"
            names = ("TLSv1.2",) if is_limited else tuple(_VERSIONS)
        versions = [_VERSIONS[name] for name in names if name in _VERSIONS]
        if not versions:
            raise ConfigError(settings.name(_PROTOCOLS), ",".join(names), f"some of {', '.join(_VERSIONS)}")
        self.suites_of_13 = tuple(suite for suite in listed if suite.startswith(_SUITES_OF_13))
        suites = [openssl_name(suite) for suite in listed if suite not in self.suites_of_13]
        if listed:  # as in Java, a version without a suite is not used
            versions = [each for each in versions if (self.suites_of_13 if each is ssl.TLSVersion.TLSv1_3 else suites)]
            if not versions:
                raise ConfigError(settings.name(_SUITES), ",".join(listed), f"suites of the versions in {_PROTOCOLS}")
        self.minimum_version, self.maximum_version = min(versions), max(versions)
        suites = suites or [each["name"] for each in self.get_ciphers() if each["protocol"] != "TLSv1.3"]
        try:
            self.set_ciphers(":".join([*suites, "!aNULL", "!eNULL", "@SECLEVEL=0"]))
        except ssl.SSLError:
            raise ConfigError(settings.name(_SUITES), ",".join(listed), "suites that OpenSSL has") from None
        if self.suites_of_13:
            self._offer(":".join(self.suites_of_13))

    def _offer(self, suites_of_13: str) -> None:
        """Set the TLS 1.3 cipher suites.

        Before Python 3.15, `ssl` has no method for that, so this calls OpenSSL directly. If that is not possible, all
        suites are offered, and a handshake that picks a suite outside `suites_of_13` is rejected afterwards.
        """
        if hasattr(self, "set_ciphersuites"):
            self.set_ciphersuites(suites_of_13)
        elif sys.implementation.name == "cpython":
            import _ssl
            import ctypes

            function = getattr(ctypes.CDLL(getattr(_ssl, "__file__", None)), "SSL_CTX_set_ciphersuites", None)
            if function is not None:
                # The SSL_CTX is the first field of the object.
                function(ctypes.c_void_p.from_address(id(self) + object.__basicsize__), suites_of_13.encode())


def openssl_name(suite: str) -> str:
    """Convert a suite name, e.g. `TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384` to `ECDHE-RSA-AES256-GCM-SHA384`."""
    name = suite.removeprefix("TLS_").replace("_WITH_", "_")
    for bits in ("128", "256"):
        name = name.replace(f"AES_{bits}_CBC_", f"AES{bits}_").replace(f"AES_{bits}_", f"AES{bits}_")
    name = name.replace("CHACHA20_POLY1305_SHA256", "CHACHA20_POLY1305")
    return name.removeprefix("RSA_").replace("_", "-")


def for_any_purpose(der: bytes) -> bytes | None:
    """Return a trusted certificate in OpenSSL's PEM form with trust settings, or None if it needs none.

    Java ignores the extended key usage of a certificate in the trust store, whether it is a CA or the peer's own.
    OpenSSL does so only if the certificate's trust settings name the purpose.
    """
    try:
        if _extension(Certificate.load(der), "extended_key_usage") is None:
            return None
    except ValueError:  # OpenSSL decides whether it is damaged
        return None
    trust = CertificateAux({"trust": ["client_auth", "server_auth"]})
    return bytes(pem.armor("TRUSTED CERTIFICATE", der + trust.dump()))


def _check_may_sign(text: str) -> None:
    """Check a client's key usage. Unlike Java, OpenSSL also accepts a key that is only for key agreement."""
    certificate = Certificate.load(ssl.PEM_cert_to_DER_cert(text))
    if (usage := _extension(certificate, "key_usage")) is not None and "digital_signature" not in usage.parsed.native:
        raise ssl.SSLError(0, f"the certificate of {certificate.subject.human_friendly!r} lacks digitalSignature")


def _extension(certificate: Certificate, name: str) -> Any:
    """Return an extension's unparsed value, or None.

    asn1crypto's properties parse all extensions, and fail on a malformed one that OpenSSL and Java ignore.
    """
    extensions = certificate["tbs_certificate"]["extensions"]
    return next((each["extn_value"] for each in extensions if each["extn_id"].native == name), None)


def _check_strength(chain: list[str]) -> None:
    """Check that a certificate chain uses no algorithm or key size that Java disables. Raises OSError if it does.

    The limits are the defaults of jdk.certpath.disabledAlgorithms. `chain` holds already verified PEM certificates.
    """
    for number, text in enumerate(chain, 1):
        certificate = Certificate.load(ssl.PEM_cert_to_DER_cert(text))
        signature, key = certificate["signature_algorithm"]["algorithm"].native, certificate.public_key
        if number < len(chain) and signature.startswith(_BROKEN_HASHES):
            weakness = f"is signed with {signature}"
        elif (bits := _KEY_BITS_MIN.get(key.algorithm)) and key.bit_size < bits:
            weakness = f"has a key of {key.bit_size} bits, less than {bits}"
        else:
            continue
        raise ssl.SSLError(0, f"the certificate of {certificate.subject.human_friendly!r} {weakness}")
