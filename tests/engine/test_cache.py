"""Jars enter the cache only if they match their checksums."""

import hashlib
import shutil

import pytest

from klamm.engine.cache import resolved

POM = "<project><modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>{}</artifactId><version>1</version>{}</project>"  # noqa: E501


@pytest.mark.skipif(shutil.which("mvn") is None, reason="needs Maven")
def test_a_download_with_a_wrong_checksum_is_refused(tmp_path, monkeypatch):
    """The damaged file is a parent POM, which Maven reads before it needs any plugin or other repository."""
    place = tmp_path / "repository/test/parent/1"
    place.mkdir(parents=True)
    (place / "parent-1.pom").write_text(POM.format("parent", "<packaging>pom</packaging>"))
    (place / "parent-1.pom.sha1").write_text(hashlib.sha1(b"other content").hexdigest())
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("MAVEN_OPTS", f"-Duser.home={tmp_path} -XX:TieredStopAtLevel=1")
    url = (tmp_path / "repository").as_uri()
    (tmp_path / ".m2").mkdir()
    mirror = f"<mirror><id>local</id><mirrorOf>*</mirrorOf><url>{url}</url></mirror>"
    (tmp_path / ".m2/settings.xml").write_text(f"<settings><mirrors>{mirror}</mirrors></settings>")
    parent = "<parent><groupId>test</groupId><artifactId>parent</artifactId><version>1</version></parent>"
    with pytest.raises(RuntimeError, match="Checksum validation failed"):
        resolved("jars", POM.format("child", parent).encode())
    assert not (tmp_path / "cache/jars").exists()
