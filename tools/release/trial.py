"""Runs a release's artifacts for this machine: the archive, the npm packages and the jars. Needs npm and Java.

python -m tools.release.trial FOLDER PLATFORM    # FOLDER has the archives, the tarballs and maven/
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Final

from klamm import __version__
from tools.release.archives import unpack
from tools.release.platforms import this_target
from tools.release.programs import Failed, run

_NODE: Final = """
require("klamm").start({ brokers: 3, secure: "tls,scram", registry: true }).then(async (cluster) => {
  await cluster.produce("orders", "tea");
  console.log(`${(await cluster.records("orders")).length} record`);
  await cluster.stop();
});
"""
_JAVA: Final = """
class Trial {
    public static void main(String[] arguments) {
        try (var klamm = dev.klamm.Klamm.start()) {
            klamm.produce("orders", "tea");
            System.out.println(klamm.records("orders").size() + " record");
        }
    }
}
"""


def trial(folder: Path, target: str, work: Path) -> None:
    """Raise Failed unless each artifact stores a record and returns it."""
    if target != this_target():
        raise Failed(f"this machine runs {this_target()}, not {target}")

    def expect_record(name: str, *command: str | Path, program: str = "") -> None:
        output = run(*command, cwd=work, env={"KLAMM_CACHE": str(work / name), "KLAMM_EXECUTABLE": program})
        if output.strip() != "1 record" or not (program or (work / name / "archives").is_dir()):
            raise Failed(f"{name} did not return the record from its archive: {output}")
        print(f"{name} works on {target}", flush=True)

    (work / "package.json").write_text("{}")
    (work / "trial.js").write_text(_NODE)
    tarballs = [folder / f"{name}-{__version__}.tgz" for name in ("klamm", f"klamm-{target}")]
    run(shutil.which("npm") or "npm", "install", "--offline", "--ignore-scripts", *tarballs, cwd=work)
    expect_record("npm", "node", "trial.js")
    top = unpack(folder / f"klamm-{__version__}-{target}.zip", work)
    expect_record("zip", "node", "trial.js", program=str(top / ("klamm.cmd" if sys.platform == "win32" else "klamm")))
    (work / "Trial.java").write_text(_JAVA)
    jars = [
        folder / f"maven/dev/klamm/{name}/{__version__}/{name}-{__version__}{classifier}.jar"
        for name, classifier in (("klamm", ""), ("klamm-archive", f"-{target}"))
    ]
    expect_record("maven", "java", "-cp", os.pathsep.join(map(str, jars)), "Trial.java")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    try:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as temporary:
            trial(Path(sys.argv[1]).resolve(), sys.argv[2], Path(temporary))
    except (Failed, OSError) as error:
        sys.exit(str(error))
