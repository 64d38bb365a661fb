"""Builds an image like `postgres` from Debian's packages, for machines that cannot reach a registry."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Final

from compat.features.image.base import make_base
from compat.features.image.engine import Engine

POSTGRES: Final = "localhost/klamm-test/postgres:latest"
_DOCKERFILE: Final = """\
FROM {base}
RUN apt-get update -q && apt-get install -y -q --no-install-recommends postgresql \\
 && cd /usr/lib/postgresql/*/bin && ln -sf "$PWD/postgres" "$PWD/initdb" "$PWD/pg_ctl" /usr/bin/
COPY start /start
USER postgres
ENV PGDATA=/var/lib/postgresql/data
EXPOSE 5432
ENTRYPOINT ["sh", "/start"]
CMD ["postgres"]
"""
_START: Final = """\
set -e
case $1 in -*) set -- postgres "$@" ;; esac
user=${POSTGRES_USER:-postgres} database=${POSTGRES_DB:-${POSTGRES_USER:-postgres}}
if [ ! -d "$PGDATA" ]; then
  echo "${POSTGRES_PASSWORD:-none}" > /tmp/password
  initdb --no-sync -E UTF8 -U "$user" --pwfile /tmp/password
  echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >> "$PGDATA/pg_hba.conf"
  echo "listen_addresses = '*'" >> "$PGDATA/postgresql.conf"
  pg_ctl -w -o "-c listen_addresses=" start
  [ "$database" = postgres ] || createdb -U "$user" "$database"
  for file in /docker-entrypoint-initdb.d/*.sql; do [ ! -f "$file" ] || psql -U "$user" -f "$file" "$database"; done
  pg_ctl -w stop
fi
exec "$@"
"""


def make_postgres_image(engine: Engine) -> str:
    """Build the image if the engine does not have it, and return its name. Raises RuntimeError."""
    if not engine.succeeds("image", "inspect", POSTGRES):
        with tempfile.TemporaryDirectory(prefix="klamm-postgres-image-") as folder:
            Path(folder, "Dockerfile").write_text(_DOCKERFILE.format(base=make_base(engine)))
            Path(folder, "start").write_text(_START)
            engine.run("build", "--network=host", "--tag", POSTGRES, folder, timeout_s=900)
    return POSTGRES
