# `make run` and `make test` need Python 3.11 or newer and make, and set up everything else.
# `make help` lists the other targets.

PYTHON ?= python3
VENV := .venv
PORT := 9092
BIN := $(VENV)/bin
STAMP := $(VENV)/.dev-installed
# `make test LOCK=` ignores the locked versions, and `make test UV=` installs with pip.
LOCK := tools/release/pinned/development.txt
UV := auto
unexport UV
# An installation without the lock counts as outdated, so that the next one returns to the locked versions.
TOUCH := touch $(if $(LOCK),,-t 200001010000)
IS_NATIVE := "import sys, klamm.native; sys.exit(not klamm.native.IS_ON)"
# Both installers hide the output of a build that succeeds.
define install
@echo "installing klamm and its dependencies into $(VENV)"
@$(BIN)/python -m tools.environment '$(1)' --lock '$(LOCK)' --uv '$(UV)'
@[ -n "$$KLAMM_PURE_PYTHON" ] || $(BIN)/python -c $(IS_NATIVE) || \
	echo "klamm's optional C extension cannot be loaded, and klamm is slower without it." \
		"Building it needs a C compiler and Python's headers. To see what is wrong, run: KLAMM_REQUIRE_NATIVE=1 make -W pyproject.toml $@"
endef
IS_NEW_ENOUGH := "import sys; sys.exit(sys.version_info < (3, 11))"

TYPES := types-linux types-darwin types-win32
SOAK := soak-tests soak-seeds soak-mutants soak-compat soak-kills soak-image soak-packages soak-systems soak-newest

.PHONY: help run test changed test-all check lint types contracts docs wheel wheels archive archives image compat bench clean soak
.PHONY: discard-environment $(TYPES) $(SOAK)

# The tests start hundreds of processes. Without stored bytecode, each compiles klamm again.
unexport PYTHONDONTWRITEBYTECODE

INSTALLED_FROM := pyproject.toml $(LOCK) hatch_build.py $(wildcard klamm/native/*.[ch])

# An environment is unusable if make was killed while creating it, or if its Python is gone or too old.
# Only a recipe may remove it, because `make -n` also runs every $(shell).
IS_USABLE := $(shell [ ! -e $(VENV)/.unfinished ] && $(BIN)/python -c $(IS_NEW_ENOUGH) 2>/dev/null && echo yes)
ifneq ($(wildcard $(VENV)),)
ifneq ($(IS_USABLE),yes)
INSTALLED_FROM += discard-environment
$(VENV)/bin/python clean: discard-environment
endif
endif

# The traps remove a half-made environment. `make -B` also runs this rule for one that exists.
# Debian's Python lacks ensurepip unless python3-venv is installed. tools/environment.py then downloads pip.
$(VENV)/bin/python:
	@$(PYTHON) -c $(IS_NEW_ENOUGH) || { echo "klamm needs Python 3.11 or newer, as in: make run PYTHON=python3.12"; exit 1; }
	@[ ! -e $(VENV) ] || exit 0; trap 'rm -rf $(VENV)' EXIT; trap 'exit 1' HUP INT TERM; \
		mkdir -p $(VENV) && touch $(VENV)/.unfinished && \
		$(PYTHON) -m venv $(shell $(PYTHON) -c 'import ensurepip' 2>/dev/null || echo --without-pip) $(VENV) && \
		mv $(VENV)/.unfinished $(VENV)/.created-by-make && trap - EXIT

discard-environment:
	@if [ -e $(VENV)/.unfinished ] || [ -e $(VENV)/.created-by-make ]; then rm -rf $(VENV); \
	else echo "$(VENV) has no Python 3.11 or newer, and may be your own: remove or rename it" >&2; exit 1; fi

$(VENV)/.installed: $(INSTALLED_FROM) | $(VENV)/bin/python
	$(call install,.)
	@$(TOUCH) $@

$(VENV)/.test-installed: $(INSTALLED_FROM) | $(VENV)/bin/python
	$(call install,.[test])
	@$(TOUCH) $@ $(VENV)/.installed

$(STAMP): $(INSTALLED_FROM) | $(VENV)/bin/python
	$(call install,.[dev])
	@$(TOUCH) $@ $(VENV)/.installed $(VENV)/.test-installed

# gssapi is compiled against MIT Kerberos, and the tests start its KDC.
$(VENV)/.kerberos-installed: export CFLAGS += -O0 -g0 # optimizing gssapi would take a minute
$(VENV)/.kerberos-installed: $(VENV)/.test-installed
	PATH="$$PATH:/usr/sbin" .ci/need gcc krb5-config:libkrb5-dev krb5kdc:krb5-kdc kadmind:krb5-admin-server
	$(call install,.[kerberos])
	@$(TOUCH) $@

help: ## this list
	@awk -F ':.* ## ' '/^[a-z-]+:.* ## / { printf "%-10s %s\n", $$1, $$2 }' Makefile

run: $(VENV)/.installed ## a broker on 127.0.0.1:9092, or on PORT=N, with its data in ./data
	$(BIN)/klamm start --data-dir data --port $(PORT)

test: $(VENV)/.test-installed ## the quick tests
	$(BIN)/python -m tests --tier quick --many-descriptors $(PYTEST_OPTIONS)

changed: $(STAMP) ## the static checks, the quick tests, and the slower tests of what differs from main or BASE=COMMIT
	$(BIN)/python -m tests.changed $(if $(BASE),--base '$(BASE)')

test-all: $(VENV)/.test-installed ## the quick and the slow tests of tests/
	$(BIN)/python -m tests --many-descriptors $(PYTEST_OPTIONS)

check: lint types contracts test-all ## all checks that need only Python

lint: $(STAMP) ## the formatter's check and the linter for Python
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .

$(TYPES): types-%: $(STAMP)
	$(BIN)/mypy --platform $* --cache-dir .mypy_cache/$*

types: $(TYPES) ## mypy, for Linux, macOS and Windows
	$(BIN)/mypy --config-file compat/mypy.ini

contracts: $(STAMP) ## check which package may import which
	$(BIN)/lint-imports --no-logo

# Zensical takes over the .cache directory next to its configuration, and the one here holds Kafka's jars.
docs: $(STAMP) ## build the manual as build/docs/site/index.html; fails on a broken link or anchor
	rm -rf build/docs
	mkdir -p build/docs
	cp -R docs tools/docs/zensical.toml build/docs
	$(BIN)/zensical build --strict --config-file build/docs/zensical.toml

wheel: $(STAMP) ## build the wheel, install it with the lowest versions of its dependencies, and use them all
	$(BIN)/python -m pytest tools/release -p no:cacheprovider

wheels: $(STAMP) ## the sdist and the pure wheel in dist/, and each native wheel that can be loaded here; see tools/release/README.md
	$(BIN)/python -m tools.release.wheels

archive: ## this machine's archive with Python in dist/; needs only Python
	$(PYTHON) -m tools.release.archives --here

archives: $(STAMP) ## the release archives in dist/, for five platforms; see tools/release/README.md
	$(BIN)/python -m tools.release.archives

image: ## build the container image klamm:8.3.0 and try it; needs Docker or podman
	$(PYTHON) -m compat.features.image

compat: $(STAMP) ## tests with real clients and real Kafka; needs Java 17, Maven, Go and Node
	$(BIN)/python -m tests --in compat --without compat/features/console
	$(BIN)/python -m tests --in compat/features/console # Chromium fails if networks change
	$(BIN)/python -m compat.clients.kafka_python.integration --target klamm

soak: $(SOAK) ## all that is too long for CI, or depends on chance or on the machine; .ci/README.md lists the parts

soak-tests: $(STAMP)
	$(BIN)/python -m pytest --soak -m soak

SEED ?= $(shell date +%s)
soak-seeds: $(STAMP)
	$(BIN)/python -m pytest -n 2 -m hypothesis --hypothesis-profile random
	$(BIN)/python -m tests.sim.log --rounds 3000 --seed $(SEED)
	$(BIN)/python -m tests.sim.log --rounds 5000 --seed $(SEED) --busy
	for name in raft replication; do $(BIN)/python -m tests.sim.$$name --seeds 2000 --from $(SEED) || exit; done
	$(BIN)/python -m tests.sim.nodes --workload mixed --seeds 2000 --from $(SEED)
	$(BIN)/python -m tests.sim.nodes --workload steady --seeds 50 --from $(SEED)
	for name in transactions groups shares registrations; do \
		$(BIN)/python -m tests.sim.$$name --seeds 50 --from $(SEED) || exit; done
	$(BIN)/python -m tests.sim.shortcut --seeds 1000 --from $(SEED) --sanitize
	$(BIN)/python -m tests.sim.twins --seeds 1000 --from $(SEED) --sanitize
	$(BIN)/python -m tests.sim.controls --seeds 1000 --from $(SEED)
	$(BIN)/python -m tests.sim.applications --seeds 500 --from $(SEED)
	$(BIN)/python -m tests.sim.resets --seeds 1000 --from $(SEED)
	$(BIN)/python -m tests.sim.nodes --workload steady --seeds 50 --from $(SEED) --busy --snapshots
	$(BIN)/python -m compat.kit.differential.sequences --count 100 --seed $(SEED)
	$(BIN)/python -m compat.kit.differential.sequences --count 100 --seed $(SEED) --restarts

soak-mutants: $(STAMP)
	for subject in transactions shares acls log cleaner; do $(BIN)/python -m tests.mutants $$subject || exit; done

soak-compat: $(STAMP) $(VENV)/.kerberos-installed
	PATH="$$PATH:/usr/sbin" $(BIN)/python -m tests --in compat --soak \
		--without compat/features/image --without compat/features/systems --without compat/features/packages \
		--without compat/features/console
	$(BIN)/python -m pytest compat/features/console --soak -p no:cacheprovider # Chromium fails if networks change
	$(BIN)/python -m pytest compat/features/proxy -p no:cacheprovider --target kafka
	$(BIN)/python -m compat.clients.kafka_python.new_consumers

soak-kills: $(STAMP)
	$(BIN)/python -m compat.chaos.kill_loop --target klamm --rounds 20
	$(BIN)/python -m compat.chaos.transaction_kills --rounds 20
	$(BIN)/python -m compat.chaos.cluster_kill --rounds 20
	$(BIN)/python -m compat.chaos.rolling_restart

soak-image: $(STAMP)
	.ci/image --soak

soak-packages: $(STAMP)
	$(BIN)/python -m pytest compat/features/packages --soak --as-root -p no:cacheprovider

soak-systems: $(STAMP)
	$(BIN)/python -m tools.release
	$(BIN)/python -m pytest compat/features/systems tools/release --soak --as-root

soak-newest:
	rm -rf .cache/newest
	$(MAKE) --keep-going check docs VENV=.cache/newest LOCK=

bench: $(STAMP) ## a short comparison with Kafka and kfake, with a plot in .cache/bench.svg; needs Java 17, Maven, Go and a C compiler
	mkdir -p .cache
	$(BIN)/python -m compat.bench --short --json .cache/bench.json

clean: ## remove the environment, the build output and all caches
	rm -rf $(VENV) build dist .cache .mypy_cache .ruff_cache .pytest_cache
