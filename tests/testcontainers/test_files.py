"""The paths in settings lead to the container's files, never to those of this machine."""

import pytest

from klamm.testcontainers.files import Files


@pytest.mark.posix("containers have the paths of Linux")
@pytest.mark.parametrize(
    "text",
    [
        "a=/b\r\n  ssl.truststore.location = ROOT/a b.pem \r\nssl.keystore.location=ROOT/k",
        "sasl.oauthbearer.token.endpoint.url=file:ROOT/token",
        "-Djava.security.auth.login.config=ROOT/jaas -Djavax.net.ssl.trustStore=ROOT/t -Da.trustStorePassword=/x",
    ],
)
def test_paths_in_settings(tmp_path, text):
    files = Files(tmp_path / "root")
    assert files.with_real_paths(text.replace("ROOT", "/..")) == text.replace("ROOT", str(files.root))
