"""Implements `make image`, which builds and smoke-tests the image with Docker or podman.

Needs only the standard library.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from compat.features.image.base import make_base
from compat.features.image.engine import IMAGE, Engine, NoEngine, find_engine

ROOT = Path(__file__).resolve().parents[3]
_CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
_BUILD_TIMEOUT_S = 3600
_READY_TIMEOUT_S = 60


def build(engine: Engine, image: str, platform: str = "", base: str = "") -> None:
    """Build the image. `base` replaces its base image. Raises RuntimeError."""
    arguments = ["build", "--tag", image, *(["--build-arg", f"BASE={base}"] if base else [])]
    arguments += ["--platform", platform] if platform else []
    if engine.is_podman:
        # OCI's own format has no health checks.
        arguments += ["--format", "docker", "--layers", "--network", "host"]
    with tempfile.TemporaryDirectory(prefix="klamm-image-") as directory:
        if engine.is_podman and _CERTIFICATES.is_file():
            # The machine may reach the package index only through a proxy with a certificate of its own.
            settings = Path(directory) / "pip.conf"
            settings.write_text("[global]\ncert = /run/machine.crt\n")
            arguments += ["--volume", f"{_CERTIFICATES}:/run/machine.crt:ro"]
            arguments += ["--volume", f"{settings}:/etc/pip.conf:ro"]
        done = subprocess.run(
            [engine.program, *arguments, str(ROOT)], env=engine.environment, stdin=subprocess.DEVNULL,
            timeout=_BUILD_TIMEOUT_S, check=False,
        )  # fmt: skip
    if done.returncode:
        raise RuntimeError(f"{engine.program} build failed with status {done.returncode}")


def try_out(engine: Engine, image: str, platform: str = "") -> str:
    """Start a broker, and use it with Kafka's tools. Returns a summary. Raises RuntimeError."""
    start = time.monotonic()
    on = ["--platform", platform] if platform else []
    container = engine.run("run", "--detach", *on, image).strip()
    try:
        while not engine.succeeds("exec", container, "test", "-s", "/tmp/klamm-ready.json"):
            if time.monotonic() > start + _READY_TIMEOUT_S:
                raise RuntimeError(f"the broker is not ready:\n{engine.logs(container)}")
        ready_s = time.monotonic() - start
        tool = ["exec", container, "kafka-topics", "--bootstrap-server", "localhost:9092"]
        engine.run(*tool, "--create", "--topic", "tried", "--partitions", "3")
        if "tried" not in engine.run(*tool, "--list").split():
            raise RuntimeError("the broker does not have the topic that was created")
    finally:
        engine.run("rm", "--force", "--volumes", container)
    size = int(engine.run("image", "inspect", "--format", "{{.Size}}", image))
    return f"{image}: {size / 1e6:.0f} MB, ready after {ready_s:.1f} s"


def main() -> int:
    parser = argparse.ArgumentParser(
        "python -m compat.features.image", description="Build the image of klamm and try it."
    )
    parser.add_argument("--base", default="", metavar="IMAGE", help="base image (default: that of the Dockerfile)")
    parser.add_argument(
        "--base-from-packages", action="store_true", help="make the base from Debian's packages, without a registry"
    )
    parser.add_argument(
        "--only-base", action="store_true", help="build nothing, only check that a container of the base runs"
    )
    parser.add_argument(
        "--platform", default="", metavar="OS/ARCH",
        help="build for another machine, such as linux/arm64, and add its name to the tag; needs qemu-user-static",
    )  # fmt: skip
    args = parser.parse_args()
    architecture = args.platform.partition("/")[2].partition("/")[0]
    image = f"{IMAGE}-{architecture}" if architecture else IMAGE
    try:
        engine = find_engine()
        base = make_base(engine, architecture) if args.base_from_packages else args.base
        if args.only_base:
            engine.run("run", "--rm", base, "true")
            return 0
        build(engine, image, args.platform, base)
        print(try_out(engine, image, args.platform))
    except (NoEngine, RuntimeError, subprocess.TimeoutExpired) as error:
        print(f"make image: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
