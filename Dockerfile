# klamm in place of apache/kafka, confluentinc/cp-kafka and bitnami/kafka: docs/guides/containers.md
ARG BASE=debian:trixie-slim

FROM ${BASE} AS python
RUN apt-get update -q && apt-get install -y -q --no-install-recommends python3 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin

FROM python AS build
RUN apt-get update -q && apt-get install -y -q --no-install-recommends gcc libc6-dev python3-dev python3-venv
WORKDIR /src
COPY pyproject.toml hatch_build.py README.md LICENSE ./
COPY klamm klamm
RUN python3 -m venv /opt/klamm \
 && KLAMM_REQUIRE_NATIVE=1 /opt/klamm/bin/pip install --no-cache-dir --no-compile '.[lz4]' \
 && /opt/klamm/bin/pip uninstall -q -y pip pygments markdown-it-py mdurl \
 && cd /opt/klamm/lib/python3*/site-packages \
 && rm -rf zstandard/_cffi* \
 && find . \( -name '*.pyx' -o -name '*.pxd' -o -name '*.pyi' -o -name '*.c' -o -name '*.h' \) -delete \
 && find . -name '*.so' -exec strip --strip-unneeded {} +

FROM python
# Health checks in compose files call these programs of the other images.
RUN apt-get update -q && apt-get install -y -q --no-install-recommends curl netcat-openbsd procps \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin
COPY --from=build /opt/klamm /opt/klamm
COPY container/klamm-run container/klamm-health container/kafka-server-start /opt/klamm/bin/
COPY container/confluent /etc/confluent/docker/
# These are no links, because users mount their own scripts at these paths, and a mount would cover the link's target.
COPY container/bitnami /
COPY container/bitnami /opt/bitnami/scripts/kafka/
COPY container/server.properties /etc/kafka/kafka.properties
COPY container/server.properties /opt/kafka/config/
COPY container/server.properties /opt/kafka/config/kraft/
ENV PATH=/opt/klamm/bin:/opt/kafka/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin PYTHONDONTWRITEBYTECODE=1
ENV KLAMM_IN_CONTAINER=1
# Start scripts and people write to the folders of the other images, and a new volume takes over the owner of its folder.
# OpenShift chooses any user, of group 0.
RUN useradd --uid 1000 --gid 0 --create-home --shell /bin/bash appuser \
 && mkdir -p /etc/kafka/docker /etc/kafka/secrets /opt/kafka/bin /opt/bitnami/kafka/config/certs /mnt/shared/config \
      /var/lib/kafka/data /bitnami/kafka/data /bitnami/kafka/config /tmp/kafka-logs /tmp/kraft-combined-logs \
 && for tool in $(/opt/klamm/bin/python -c 'from klamm.cli.kafka_tools import TOOLS; print(*TOOLS)'); do \
      [ -e /opt/klamm/bin/$tool ] || ln -s klamm /opt/klamm/bin/$tool; \
      ln -s /opt/klamm/bin/$tool /usr/bin/$tool && ln -s /opt/klamm/bin/$tool /opt/kafka/bin/$tool.sh; \
    done \
 && mkdir /kafka && ln -s /opt/kafka/bin /kafka/bin \
 && ln -s /opt/kafka/bin /opt/bitnami/kafka/bin && ln -s /opt/klamm/bin/klamm-run /etc/kafka/docker/run \
 && set -- /home/appuser /etc/kafka /etc/confluent /opt/kafka /opt/bitnami /mnt/shared /var/lib/kafka /bitnami \
      /tmp/kafka-logs /tmp/kraft-combined-logs \
 && chown -R appuser:root "$@" && chmod -R g+rwX "$@" \
 # Without bytecode, which the user cannot write, every start compiles klamm.
 && /opt/klamm/bin/python -m compileall -q /opt/klamm/lib
# A number: Kubernetes cannot check a name for runAsNonRoot.
USER 1000
WORKDIR /home/appuser
EXPOSE 9092
VOLUME ["/var/lib/kafka/data"]
# No start period: during one, Docker checks only every 5 s, and older engines have no --start-interval.
HEALTHCHECK --interval=1s --retries=120 CMD ["klamm-health"]
CMD ["/etc/kafka/docker/run"]
