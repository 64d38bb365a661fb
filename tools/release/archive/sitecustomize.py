"""The OpenSSL of the archive does not know where this system keeps the authorities that it trusts."""

import os

for _path in ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"):
    if os.name == "posix" and "SSL_CERT_FILE" not in os.environ and os.path.exists(_path):
        os.environ["SSL_CERT_FILE"] = _path
