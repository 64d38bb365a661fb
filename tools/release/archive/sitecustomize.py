"""Points the archive's bundled OpenSSL at this system's trusted CA certificates, which it cannot find by itself."""

import os

for _path in ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"):
    if os.name == "posix" and "SSL_CERT_FILE" not in os.environ and os.path.exists(_path):
        os.environ["SSL_CERT_FILE"] = _path
