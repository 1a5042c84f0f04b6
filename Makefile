# SealMQ. `make demo` shows the main job, `make test` proves it.
GO ?= go
PYTHON ?= python3.15
# Tests and checks compile as make build does, so that they share its packages in the build cache.
export CGO_ENABLED = 0
export GOFLAGS += -trimpath
# The modules that import SealMQ are built in a workspace, in which they share its packages too.
WORKSPACE = GOWORK='$(CURDIR)/tools/modules.work'
# The compiler of make packages and make vulns is exactly the toolchain of go.mod, so that a build can be reproduced.
RELEASE_GO = GOTOOLCHAIN=$(shell awk '$$1 == "toolchain" { print $$2 }' '$(CURDIR)/go.mod') $(GO)
GOVULNCHECK = golang.org/x/vuln/cmd/govulncheck@v1.11.0
SYSTEMS = linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
# What make prove does with whole clusters, and may not leave out.
PROOF = -clones 2000 -cuts 100 -faults 40 -partitions 32 -cells 108 -seeds 12 -backlog 1000000 -operations 1000000 -schedules 10 -waiting 2000 -relocating 30 -restores 6 -reshaping 3 -ended 10000000 -skips 0 -all-data
# CI replaces GOTEST with a program that also records the time of each test.
GOTEST = $(GO) test
# After this time, the tests of a package count as hung and print their stacks. CI lowers it.
TIMEOUT_MINUTES = 60
# Tests of clusters wait more than they work. CI lowers this when it runs several targets at a time.
PARALLEL = -p 4 -parallel 8
# make lint runs vet.
TEST = $(GOTEST) -vet=off $(PARALLEL) -timeout $(TIMEOUT_MINUTES)m
# The race detector, but not inside the arithmetic of libraries, which it makes many times slower.
# The tag keeps Pebble to the compression in Go that the binary has.
RACE = -race -tags pebblegozstd $(foreach p,crypto/internal github.com/klauspost golang.org/x/crypto,-gcflags='$p/...=-race=false')

# A test's folder says when it runs; docs/internals/testing.md has the table. A folder that is not named here is in FULL.
PACKAGES = $(patsubst github.com/sealmq/sealmq/%,./%,$(shell $(GO) list -e ./...))
TOOLS = $(filter %/toolstest,$(PACKAGES))
DATABASE = ./outbox% ./cmd/sealmq/outboxtest ./test/pipeline% ./test/frameworks ./test/django
SMOKE = ./cmd/sealmq/smoketest
CORE = ./broker% ./client ./client/admin ./client/internal/% ./envelope ./internal/% ./manage/% ./raftlog% ./storage% ./wire%
# The slowest packages start first, so that they do not run alone at the end.
SLOWEST = ./cmd/sealmq ./test/race/clustertest ./test/full/clustertest ./client ./client/clienttest
PLAIN = $(SLOWEST) $(filter-out %/toolstest ./test/prove ./test/repo $(DATABASE) $(SLOWEST),$(PACKAGES))
QUICK = $(filter $(CORE),$(PLAIN))
# This is the share of make test-full with SHORT. make rekeys has the outages of a signing program.
FULL = $(filter-out $(CORE) $(SMOKE) ./test/race/% %/signertest,$(PLAIN))
# With SHORT, these packages meet the race detector only inside whole clusters. Their own tests are slow under it, and
# make test or make test-full runs them.
RACED_INDIRECTLY = $(if $(SHORT),./broker/machine ./broker/internal/% ./client ./client/clienttest ./envelope ./internal/% \
  ./manage/% ./storage ./storage/sealedfs ./test/sim/%)
# With SHORT, these do not meet it at all. make release-check races them.
RACED_FOR_A_RELEASE = $(if $(SHORT),./test/full/% ./sidecar% ./web% ./bench ./client/examples/% ./client/conformance%)
UNRACED = ./broker/layout ./cmd/% ./wire% ./test/sim ./test/testkit% $(RACED_FOR_A_RELEASE) %/metamorphictest \
  $(addprefix ./manage/,api fail ops parse provision report) $(RACED_INDIRECTLY) ./internal/sys/tomlfile \
  $(addprefix ./internal/,audit codec credentials org schema sys/prefetch tracecontext)
RACED = $(filter-out $(UNRACED),$(PLAIN))
# Packages whose randomized tests have several sizes (testkit.Size), and all packages whose tests take -long.
RANDOM = ./broker/machine ./broker/node ./raftlog ./raftlog/journal ./storage ./storage/sealedfs/... ./wire
SOAK = $(RANDOM) ./client/clienttest ./test/race/... ./test/full/... ./broker/server ./broker/internal/census ./test/prove

# SIM builds the simulator and starts it. If EXACT is not possible with this Go, it says so and runs without, or fails
# if CI is set.
SIM_BUILD = $(GO) test -vet=off -c ./test/sim
SIM_EXACT = overlay=$$($(GO) run ./test/sim/exact bin/exact) && \
  $(SIM_BUILD) -overlay "$$overlay" -o bin/exact/sim.test && bin/exact/sim.test $${overlay:+-exact}
SIM = $(if $(EXACT),$(SIM_EXACT),$(SIM_BUILD) -o bin/sim.test && bin/sim.test)

# Python's libraries and the programs from conda-forge have thousands of files, so they are installed outside this tree.
# $(call prefix,NAME,FILES) is the directory for the packages that FILES list, and changes with them.
CACHE = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/sealmq
prefix = $(CACHE)/$1-$(firstword $(shell cat $2 | cksum))
PYTHON_LINTERS = tools/lint/python.txt

# The tests with real clients.
INTEROP = test/interop
PYTHON_ENV = $(call prefix,interop,$(INTEROP)/python/requirements.txt)
BROWSER = $(INTEROP)/browser

# The programs for the tests of the chart. CI needs only Helm.
DEPLOY = test/deploy
HELM_ENV = $(call prefix,helm,$(DEPLOY)/helm.txt)
KUBERNETES_ENV = $(call prefix,kubernetes,$(DEPLOY)/kubernetes.txt)

# PACKAGE_ENV builds, tests and lints the Python package. VENV has it installed.
PACKAGE_LISTS = client/python/requirements.txt $(PYTHON_LINTERS)
PACKAGE_ENV = $(call prefix,python,$(PACKAGE_LISTS))
VENV = $(CURDIR)/bin/venv

# The pipeline test has its own environments, with the drivers for PostgreSQL.
PIPELINE = test/pipeline
PIPELINE_ENV = $(call prefix,pipeline,$(PIPELINE)/requirements.txt)
OLDER_PIPELINE_ENV = $(call prefix,older-pipeline,$(PIPELINE)/older-requirements.txt)

# The tests of the guide for Python's web frameworks also run ruff.
FRAMEWORKS = test/frameworks
FRAMEWORKS_LISTS = $(FRAMEWORKS)/requirements.txt $(PYTHON_LINTERS)
FRAMEWORKS_ENV = $(call prefix,frameworks,$(FRAMEWORKS_LISTS))
FRAMEWORKS_VENV = $(CURDIR)/bin/frameworks-venv

JS_CLIENT = client/typescript/dist/client/index.js

DJANGO_ENV = $(call prefix,django,test/django/requirements.txt)
REDIS_ENV = $(call prefix,redis,test/django/packages.txt)

STORES_LIST = cmd/sealmq/toolstest/testdata/stores.txt
STORES_ENV = $(call prefix,stores,$(STORES_LIST))

VAULT_LIST = cmd/sealmq/toolstest/testdata/vault.txt
VAULT_ENV = $(call prefix,vault,$(VAULT_LIST))

DOCS_ENV = $(call prefix,docs,tools/docs/requirements.txt)
LINT_ENV = $(call prefix,lint,tools/lint/packages.txt)

# $(call conda,DIR,FILES) installs the packages that FILES list from conda-forge into DIR, once.
conda = test -e '$1/installed' || { \
  command -v micromamba >/dev/null || { echo "$2 is installed with micromamba, which is not" \
    "on the PATH. It is a single program: see https://mamba.readthedocs.io, under Micromamba Installation" >&2; exit 1; }; \
  echo "installing $2 into $1" && rm -rf '$1' && \
  micromamba create --yes --quiet --no-pyc --override-channels --channel conda-forge --prefix '$1' $(addprefix --file ,$2) && \
  touch '$1/installed'; }

# $(call pip,DIR,FILES) makes a virtual environment in DIR with the libraries that FILES list, once.
pip = test -e '$1/installed' || { \
  echo "installing $2 into $1" && $(PYTHON) -m venv --clear --without-pip '$1' && \
  $(PYTHON) -m pip --python '$1/bin/python' install --quiet --no-compile $(addprefix --requirement ,$2) && \
  touch '$1/installed'; }

EVERYDAY = demo build test check lint test-full test-race test-js sim generate ci

help: ## list the targets
	@awk -F':.*## ' -v everyday='$(EVERYDAY)' ' \
	  /^[a-z-]+:.*## / { all[++n] = $$1; line[$$1] = sprintf("  make %-12s %s\n", $$1, $$2) } \
	  END { print "Every day:"; count = split(everyday, first, " "); \
	    for (i = 1; i <= count; i++) { printf "%s", line[first[i]]; delete line[first[i]] } \
	    print "\nThe others:"; for (i = 1; i <= n; i++) printf "%s", line[all[i]] }' $(MAKEFILE_LIST)

build: ## build the static binaries into bin/
	$(GO) build -buildvcs=true -o bin/ ./cmd/sealmq ./cmd/sealmq-web

NPM = $(shell command -v npm)
packages: python-tools $(if $(NPM),docs) ## deb, rpm, archives, wheels, the npm tarball, the manual's site, SBOMs and checksums into dist/; KEY= an SSH key that signs them, SYSTEMS= for fewer
	cd tools/release && $(RELEASE_GO) run . -python '$(PACKAGE_ENV)/bin/python' -npm '$(NPM)' \
	  -site '$(if $(NPM),$(CURDIR)/bin/site)' -key '$(abspath $(or $(wildcard $(KEY)),$(KEY)))' $(SYSTEMS)

test-packages: python-tools ## install what make packages has built, and pass messages with it; needs root, dpkg, rpm, systemd and Node.js
	cd tools/release && PATH='$(PACKAGE_ENV)/bin':"$$PATH" $(GOTEST) -count=1 -vet=off -timeout $(TIMEOUT_MINUTES)m -run '^TestDist' -dist

release-check: ## all that a release must pass beyond CI, for hours; needs root on Debian; PARTS= for some
	@.ci/release $(PARTS)

# govulncheck would pass with an empty directory as its database, and so would npm audit in its offline mode.
vulns: ## known vulnerabilities in both programs, built with the Go of the packages, and in the npm package; asks npm's registry, and Go's database or VULNDB=file:///DIR
	@case '$(VULNDB)' in file://*) test -s '$(VULNDB:file://%=%)/index/modules.json' || \
	  { echo "$(VULNDB) is not a copy of Go's vulnerability database: it lacks index/modules.json" >&2; exit 1; };; esac
	$(RELEASE_GO) build -o bin/vulns/ ./cmd/sealmq ./cmd/sealmq-web
	@failed=; \
	for program in sealmq sealmq-web; do echo "== $$program"; \
	  $(RELEASE_GO) run $(GOVULNCHECK) $(if $(VULNDB),-db $(VULNDB)) -mode binary bin/vulns/$$program || failed="$$failed $$program"; \
	done; \
	echo "== the npm package"; \
	(cd client/typescript && npm audit --package-lock-only --omit=dev --audit-level=info --offline=false) || failed="$$failed npm"; \
	test -z "$$failed" || { echo "NOT CLEARED:$$failed. Each has a known vulnerability, or its database could not be read;" \
	  "see above. Without access to Go's database, give a copy of it: VULNDB=file:///DIR" >&2; exit 1; }

demo: ## three nodes, two services; seals, sends and verifies every file up to the message size limit
	$(GO) build -buildvcs=true -o bin/ ./cmd/sealmq
	bin/sealmq demo .

# Most of this time goes to the compiler, which needs less with one thread and fewer garbage collections.
test: export GOFLAGS += '-toolexec=/usr/bin/env GOMAXPROCS=1 GOGC=off GOMEMLIMIT=1GiB'
test: ## the core packages, and a failover and a restore with real nodes
	$(TEST) -short $(QUICK)
	$(TEST) -count=1 $(SMOKE)

test-full: ## all tests that need only Go, with more seeds; SHORT=-short for CI's share; RUN= for some
	$(TEST) -count=1 $(if $(RUN),-run '$(RUN)') $(SHORT) $(if $(SHORT),$(FULL),$(PLAIN))

# The packages that RACE exempts would allocate unseen by the detector, which then reports races on reused memory.
test-race: export GOEXPERIMENT = nosizespecializedmalloc
test-race: export CGO_ENABLED = 1
test-race: ## concurrent code under the race detector; needs a C compiler; SHORT=-short for CI's share
	$(TEST) -count=1 -p 2 -parallel 4 $(RACE) $(SHORT) $(filter-out $(RANDOM:/...=),$(RACED))
	$(TEST) -count=1 -p 2 -parallel 4 $(RACE) -short $(filter $(RANDOM:/...=),$(RACED))

ci: ## all that CI runs; needs root on Debian, and installs packages; PARTS= for some
	.ci/run $(PARTS)

test-tools: ## the tests that need root, systemd, curl, jq, HAProxy or promtool
	$(TEST) -count=1 $(TOOLS)
	$(GO) test -C tools/release -count=1 -vet=off .

test-outbox: test-pipeline ## the outbox, and a pipeline in three languages through kills and restores; needs PostgreSQL, PgBouncer, Node.js and Python
	$(TEST) -count=1 $(POSTGRES_TESTS)

# The oldest supported PostgreSQL and the newest. PostgreSQL does not run as root, so every user must reach its programs.
POSTGRES_VERSIONS = 13 18
POSTGRES_TESTS = ./outbox/... ./cmd/sealmq/outboxtest $(wildcard ./client/postgres)
test-postgres: ## the Go tests of the outbox with PostgreSQL 13 and 18; needs PgBouncer and micromamba; POSTGRES_VERSIONS= for others, RUN= for some tests
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && chmod go+rx "$$dir" && failed= && \
	for version in $(POSTGRES_VERSIONS); do echo "== PostgreSQL $$version"; \
	  micromamba create -y -q -p "$$dir/$$version" --override-channels -c conda-forge "postgresql=$$version" && \
	  PATH="$$dir/$$version/bin:$$PATH" $(TEST) -count=1 $(if $(RUN),-run '$(RUN)') $(POSTGRES_TESTS) || \
	  failed="$$failed $$version"; \
	done; \
	test -z "$$failed" || { echo "FAILED with PostgreSQL$$failed" >&2; exit 1; }

test-pipeline: build pipeline-tools $(JS_CLIENT) $(PIPELINE)/node/node_modules/.package-lock.json ## the pipeline of make test-outbox; SEED= and ROUNDS= for other and more faults; RUN= for some tests
	@$(call pip,$(OLDER_PIPELINE_ENV),$(PIPELINE)/older-requirements.txt)
	$(GO) build -o bin/test/ ./$(PIPELINE)/goservice
	$(TEST) -count=1 -v ./$(PIPELINE) -sealmq '$(CURDIR)/bin/sealmq' -goservice '$(CURDIR)/bin/test/goservice' \
	  -python '$(PIPELINE_ENV)/bin/python' -older-python '$(OLDER_PIPELINE_ENV)/bin/python' $(if $(RUN),-run '$(RUN)') \
	  $(if $(SEED),-seed $(SEED)) $(if $(ROUNDS),-rounds $(ROUNDS))

pipeline-tools:
	@$(call pip,$(PIPELINE_ENV),$(PIPELINE)/requirements.txt)

# The compiler rewrites every file, which would break the tests of another target that is running.
$(JS_CLIENT): client/typescript/node_modules/.package-lock.json client/typescript/tsconfig.json $(shell find client/typescript/src)
	cd client/typescript && npx tsc

test-js: client/typescript/node_modules/.package-lock.json ## the Node.js client and its package; needs Node.js 26
	cd client/typescript && npm test && npm run test:package

python-tools:
	@$(call pip,$(PACKAGE_ENV),$(PACKAGE_LISTS))

# $(call venv,ENV,DIR) makes a virtual environment in DIR, with the packages of ENV and a wheel of this tree.
venv = '$1/bin/python' -m venv --clear --without-pip '$2' && \
  echo '$1'/lib/python3.*/site-packages >"$$(echo '$2'/lib/python3.*/site-packages)/libraries.pth" && \
  SEALMQ_WHEEL_PROGRAM='$(CURDIR)/bin/sealmq' '$2/bin/python' -m pip install --quiet --no-index --no-build-isolation ./client/python

python-package: build python-tools
	$(call venv,$(PACKAGE_ENV),$(VENV))

test-python: python-package ## the Python package as an installed wheel; needs Python; RUN= for some tests
	cd client/python && '$(VENV)/bin/python' -I -m pytest -q -p no:cacheprovider \
	  -o faulthandler_timeout=600 -o faulthandler_exit_on_timeout=true $(if $(RUN),-k '$(RUN)')

test-guides: python-tools client/typescript/node_modules/.package-lock.json ## type-check the guides' tables of calls for Node.js and Python; needs both
	$(TEST) -count=1 -run '^TestGuideCallsIn(NodeJS|Python)$$' ./test/repo \
	  -tsc '$(CURDIR)/client/typescript/node_modules/.bin/tsc' -mypy '$(PACKAGE_ENV)/bin/mypy'

test-pip: build python-tools ## pip install from the wheel and from Git, with the oldest and the newest dependencies; needs Python and PyPI; RUN= for some, such as oldest-wheel
	cd client/python && '$(PACKAGE_ENV)/bin/python' -I -B -m pytest -q -rP \
	  -p no:cacheprovider -o faulthandler_timeout=900 -o faulthandler_exit_on_timeout=true installtests $(if $(RUN),-k '$(RUN)')

test-frameworks: export PATH := $(FRAMEWORKS_ENV)/bin:$(PATH)
test-frameworks: build $(JS_CLIENT) ## the code of the guide for Flask and FastAPI, and jobs that hang in every guide's worker; needs PostgreSQL, Node.js and Python; RUN= for one, such as Flask or Hangs
	@$(call pip,$(FRAMEWORKS_ENV),$(FRAMEWORKS_LISTS))
	$(call venv,$(FRAMEWORKS_ENV),$(FRAMEWORKS_VENV))
	$(TEST) -count=1 -v -run 'TestGuide/$(RUN)' ./$(FRAMEWORKS) -python '$(FRAMEWORKS_VENV)/bin/python'

django-tools:
	@$(call pip,$(DJANGO_ENV),test/django/requirements.txt)
	@$(call conda,$(REDIS_ENV),test/django/packages.txt)

test-django: build django-tools ## the Django application and its page; needs PostgreSQL, PgBouncer, memcached, Python and micromamba; RUN= for some tests
	$(call venv,$(DJANGO_ENV),$(CURDIR)/bin/django-venv)
	PATH="$$PATH:$(DJANGO_ENV)/bin:$(REDIS_ENV)/bin" $(TEST) -count=1 -v ./test/django -python '$(CURDIR)/bin/django-venv/bin/python' -select '$(RUN)'

# With asgiref 3.11.1, the copies of a context share a cache client.
test-django-versions: build django-tools ## the same with Django 5.2 and psycopg2, and with the newest Django, asgiref, Wagtail and a scheduler; also needs PyPI
	$(call venv,$(DJANGO_ENV),$(CURDIR)/bin/django-oldest)
	$(call venv,$(DJANGO_ENV),$(CURDIR)/bin/django-newest)
	bin/django-oldest/bin/python -m pip install --quiet 'django==5.2.*' asgiref==3.11.1 psycopg2-binary
	bin/django-newest/bin/python -m pip install --quiet --upgrade django asgiref -r test/django/libraries.txt
	PATH="$$PATH:$(DJANGO_ENV)/bin:$(REDIS_ENV)/bin" $(TEST) -count=1 -v ./test/django -select '$(RUN)' \
	  -python '$(CURDIR)/bin/django-oldest/bin/python,$(CURDIR)/bin/django-newest/bin/python'

conformance: python-package $(JS_CLIENT) ## one suite against the Go, Node.js and Python clients and the sidecar; DRIVER= adds a client; RUN= for some cases
	$(GO) run ./client/conformance $(if $(RUN),-run '$(RUN)',$(if $(DRIVER),,-table docs/reference/clients.md $(if $(UPDATE),-update))) \
	  'node client/typescript/test/driver.js' 'bin/venv/bin/python client/python/tests/driver.py' $(if $(DRIVER),'$(DRIVER)')

lies: build $(JS_CLIENT) ## the Go client, the Node.js client and the sidecar against a node that lies; SEED= for other lies, SEEDS= or ALL=1 for more; RUN= for some scenes
	$(GO) run ./client/conformance -lies $(if $(SEED),-seed $(SEED)) $(if $(SEEDS),-seeds $(SEEDS)) $(if $(ALL),-all) \
	  $(if $(RUN),-v -run '$(RUN)') 'node client/typescript/test/driver.js'

lies-planted: build ## put known bugs back into the Go client, one at a time; the lying node must find each; FAULT= for one
	$(GO) run ./test/sim/plantedlies $(FAULT)

%/node_modules/.package-lock.json: %/package-lock.json
	cd $* && npm ci --include=dev --ignore-scripts

interop: ## the sidecar with Amazon's SDKs, Celery, sqs-consumer and curl; needs Node.js, curl, Python, aws and Java
	@$(MAKE) --no-print-directory -j3 build $(INTEROP)/node/node_modules/.package-lock.json interop-python
	cd $(INTEROP) && $(WORKSPACE) $(GO) test -count=1 -vet=off -parallel 16 -timeout $(TIMEOUT_MINUTES)m -v $(if $(RUN),-run '$(RUN)') \
	  -sealmq '$(CURDIR)/bin/sealmq' -python '$(PYTHON_ENV)'
	$(if $(RUN),,@$(MAKE) --no-print-directory browser)

test-celery: build interop-python $(INTEROP)/node/node_modules/.package-lock.json ## the Celery page with its oldest and the newest versions; needs Node.js, Python and PyPI; RUN= for some
	for age in oldest newest; do '$(PYTHON_ENV)/bin/python' -m venv --clear bin/celery-$$age || exit; done
	bin/celery-oldest/bin/pip install --quiet $$(sed -n \
	  's/^The oldest versions that work are Celery \(.*\), kombu \(.*\) and boto3 \([0-9.]*\)\. .*/celery[sqs]==\1 kombu==\2 boto3==\3/p' docs/start/celery.md)
	bin/celery-newest/bin/pip install --quiet 'celery[sqs]'
	for age in oldest newest; do bin/celery-$$age/bin/pip freeze | grep -iE '^(celery|kombu|boto3)='; done
	cd $(INTEROP) && $(WORKSPACE) $(GO) test -count=1 -vet=off -parallel 10 -timeout $(TIMEOUT_MINUTES)m -v -run '^TestCeleryPage$(RUN)' \
	  -sealmq '$(CURDIR)/bin/sealmq' -python '$(PYTHON_ENV)' -celery '$(CURDIR)/bin/celery-oldest,$(CURDIR)/bin/celery-newest'

test-java: build ## the Java tutorial, and the sidecar with Spring, the SDK for Java and JMS; needs JDK 25, Maven and PostgreSQL; RUN= for some
	cd $(INTEROP)/java && mvn --batch-mode --quiet clean checkstyle:check compile dependency:build-classpath
	cd $(INTEROP) && $(WORKSPACE) $(GO) test -count=1 -vet=off -parallel 4 -timeout $(TIMEOUT_MINUTES)m -v -run '^TestJVM.*$(RUN)' \
	  -sealmq '$(CURDIR)/bin/sealmq' -java '$(CURDIR)/bin/java'

browser: ## the tests of the pages in make interop; needs Node.js, Chromium and nginx; SCREENSHOTS= a directory for pictures
	@$(MAKE) --no-print-directory -j2 build $(BROWSER)/node_modules/.package-lock.json
	cd $(BROWSER) && SEALMQ='$(CURDIR)/bin/sealmq' SEALMQ_WEB='$(CURDIR)/bin/sealmq-web' \
	  node --test --test-timeout=1200000 --test-reporter=spec

interop-python:
	@$(call pip,$(PYTHON_ENV),$(INTEROP)/python/requirements.txt)

docs: tools/docs/node_modules/.package-lock.json ## the manual as a static site in bin/site; needs Python and npm
	@$(call pip,$(DOCS_ENV),tools/docs/requirements.txt)
	NO_MKDOCS_2_WARNING=1 PYTHONDONTWRITEBYTECODE=1 '$(DOCS_ENV)/bin/mkdocs' build --config-file tools/docs/mkdocs.yml
	@echo "to browse and search it: '$(DOCS_ENV)/bin/python' -m http.server --bind 127.0.0.1 --directory bin/site"

chart: ## lint and render the Helm chart, and check the manifests made from it; UPDATE=1 writes them; needs micromamba
	@$(call conda,$(HELM_ENV),$(DEPLOY)/helm.txt)
	cd $(DEPLOY) && PATH='$(HELM_ENV)/bin':"$$PATH" $(WORKSPACE) $(GO) test -count=1 -vet=off -run '^TestChart' $(if $(UPDATE),-update)

test-deploy: $(if $(filter Systemd,$(RUN)),,chart) ## the package under systemd, the chart on Kubernetes' control plane, the image and the Compose file; needs root, qemu, mmdebstrap, buildah and debootstrap; RUN= for some, such as Systemd; RELEASED= a sealmq of the previous release
ifeq ($(filter-out Systemd,$(RUN)),)
	cd $(DEPLOY) && $(GO) test -count=1 -vet=off -timeout 3h -v -run '^TestSystemd$$' -cache '$(CACHE)'
endif
ifneq ($(RUN),Systemd)
	@$(call conda,$(KUBERNETES_ENV),$(DEPLOY)/kubernetes.txt)
	cd $(DEPLOY) && PATH='$(HELM_ENV)/bin:$(KUBERNETES_ENV)/bin':"$$PATH" $(GO) test -count=1 -vet=off -timeout 1h -v \
	  -run '^TestDeploy$$/$(RUN)' -cache '$(CACHE)' -released '$(abspath $(RELEASED))'
endif

check: lint-go test-repo ## what needs only Go: formatting, vet, staticcheck, borders, links, the released API, FIPS mode, other systems

lint: ## all linters; needs Node.js, Python and micromamba; lint-go, lint-python, lint-js and lint-shell run those of one language
	@$(MAKE) --no-print-directory --keep-going lint-shell lint-python lint-js lint-go

# $(call sources,PATTERNS) lists the files that Git does not ignore, so that the linters also see new ones.
sources = $(or $(wildcard $(shell git ls-files --cached --others --exclude-standard -- $1)),\
  $(error Git lists no file for $1: the linters need a clone of the repository))

# This is all that the linters download. CI gets it before its parts start, because the tests share much of it.
lint-tools: python-tools interop-python pipeline-tools lint-js-tools lint-shell-tools
	$(WORKSPACE) $(GO) list -deps -test work >/dev/null
	for module in tools/lint tools/release; do $(GO) list -C $$module -deps -test . >/dev/null || exit; done

lint-js-tools: $(JS_CLIENT)
	@$(MAKE) --no-print-directory --silent \
	  $(addsuffix node_modules/.package-lock.json,tools/lint/ $(dir $(call sources,'*/tsconfig.json')))

lint-shell-tools:
	@$(call conda,$(LINT_ENV),tools/lint/packages.txt)

lint-shell: lint-shell-tools
	'$(LINT_ENV)/bin/shellcheck' $(call sources,.ci '*.sh')
	'$(LINT_ENV)/bin/actionlint' -shellcheck '$(LINT_ENV)/bin/shellcheck'

PYTHON_PROGRAMS = $(foreach f,$(call sources,'*.py'),$(if $(filter test_% conftest.py,$(notdir $f)),,$f))
# $(call mypy,ENV,FILES) checks files with the libraries of ENV. It takes one directory at a time, because programs in
# different directories may have the same name.
mypy = $(foreach d,$(sort $(dir $2)),'$(PACKAGE_ENV)/bin/mypy' --python-executable '$1/bin/python' --cache-dir '$1/mypy' \
  --config-file tools/lint/mypy.ini $(filter $(wildcard $d*.py),$2) &&) true

# The projects in FRAMEWORKS and test/django are fixtures that only their tests complete, so mypy leaves them out.
lint-python: python-tools interop-python pipeline-tools
	@'$(PACKAGE_ENV)/bin/ruff' check --no-cache $(call sources,'*.py')
	@'$(PACKAGE_ENV)/bin/ruff' format --no-cache --diff $(call sources,'*.py')
	cd client/python && '$(PACKAGE_ENV)/bin/mypy' --cache-dir '$(PACKAGE_ENV)/mypy'
	@$(call mypy,$(PIPELINE_ENV),$(filter $(PIPELINE)/%,$(PYTHON_PROGRAMS)))
	@$(call mypy,$(PYTHON_ENV),$(filter-out client/python/% $(PIPELINE)/% $(FRAMEWORKS)/% test/django/%,$(PYTHON_PROGRAMS)))

# The client is compiled first, because other projects import its declarations.
lint-js: lint-js-tools
	tools/lint/node_modules/.bin/biome ci --error-on-warnings
	for project in client/typescript $(filter-out client/typescript/tsconfig.json,$(call sources,'*/tsconfig.json')); do \
	  client/typescript/node_modules/.bin/tsc --noEmit -p $$project || exit; done

lint-go:
	@test -z "$$(gofmt -l .)" || { gofmt -l .; echo "gofmt would change the files above"; exit 1; }
	$(GO) build -C tools/lint -buildvcs=false -o '$(CURDIR)/bin/lint'
	$(WORKSPACE) bin/lint work
	cd tools/release && ../../bin/lint .
	cd tools/lint && ../../bin/lint .

test-repo:
	$(GO) test -count=1 -vet=off ./test/repo -systems '$(filter-out linux/amd64,$(SYSTEMS))'
	GODEBUG=fips140=only $(GO) test -vet=off ./envelope ./internal/atrest
	for module in bench/peers $(DEPLOY) $(INTEROP); do $(GO) list -C $$module -deps -test . >/dev/null || exit; done
	$(WORKSPACE) $(GO) test -vet=off -short ./bench/peers
	$(GO) test -C tools/lint -vet=off .

promises: python-tools client/typescript/node_modules/.package-lock.json ## for a release: add what is new to the lists of what programs can rely on; needs PostgreSQL
	CI=true SEALMQ_RELEASE=1 $(GO) test -count=1 -vet=off -run '^TestReleasedAPI' \
	  $(sort $(dir $(shell git grep -l --untracked '^func TestReleasedAPI' -- '*_test.go' | sed 's|^|./|')))
	cd client/typescript && npx tsc && SEALMQ_RELEASE=1 node --test test/released.test.js
	cd client/python && SEALMQ_RELEASE=1 '$(PACKAGE_ENV)/bin/python' -B -m pytest -q -p no:cacheprovider --noconftest tests/test_released.py

rekeys: ## all interruptions of a change of keys and of a signing program, of which make test-full runs a share, and a switch of 10,000 mailboxes
	$(TEST) -count=1 -run '^TestInterruptions$$' ./test/full/rekeytest -all
	$(TEST) -count=1 -v -run '^TestSwitchFailsNoSend$$' ./test/full/rekeytest -mailboxes 10000
	$(TEST) -count=1 ./cmd/sealmq/signertest -all

claims: ## the tests of everything that docs/reference/threat-model.md says an adversary cannot do
	@$(GO) test -count=1 -timeout 30m -v -run '^TestClaims$$' ./test/repo -claims

bench: build ## the main workloads on a real three-node cluster, in under four minutes
	bin/sealmq bench send --runs 1 --duration 5s
	bin/sealmq bench e2e --runs 1 --duration 5s
	bin/sealmq bench patterns --runs 1 --duration 5s
	bin/sealmq bench latency --runs 1 --duration 5s
	bin/sealmq bench single --runs 1 --duration 2s --warmup 1s
	bin/sealmq bench drain --runs 1 --backlog 512MiB --journal 256MiB
	bin/sealmq bench mailboxes --runs 1 --mailboxes 10000
	bin/sealmq bench recover --runs 1 --duration 5s
	bin/sealmq bench idle --backlog 128MiB --rest 25s --duration 5s
	bin/sealmq bench backup --runs 1 --duration 2s --warmup 1s --backlog 128MiB
	bin/sealmq bench layers --runs 3 --duration 1s --warmup 1s

COMPARE = cd bench/peers && $(GO) run . compare
NATS = --peers nats-r3-default,nats-r3-sync
USUAL_PEERS = --peers nats-r3-default,rabbitmq-quorum-3
CLOUD = --round-trip 1ms --fsync-delay 2ms
# A new result would make the next binary dirty, so results wait in bin until bench-figures takes them.
RESULTS = $(CURDIR)/bin/results
MEASURE = $(COMPARE) --duration 2s --out $(RESULTS)
README_PEERS = --peers nats-r3-sync,nats-r3-default,rabbitmq-quorum-3,redis-streams
PUBLISHED = bench-throughput bench-latency bench-keys bench-cloud bench-jobs
bench-peers: build ## all comparisons with other brokers, for about 15 minutes a round; PEERS='--rounds 3' instead of five
	$(COMPARE) --out $(CURDIR)/bin/peers-backlog.json $(PEERS) $(USUAL_PEERS) --workloads drain,drain-priorities --mailboxes 1
	$(COMPARE) --out $(CURDIR)/bin/peers-sizes.json $(PEERS) $(USUAL_PEERS) --workloads e2e --sizes 128,65536
	$(COMPARE) --out $(CURDIR)/bin/peers-receiver.json $(PEERS) --peers nats-r3-default --workloads e2e --sizes 16384 --mailboxes 1 $(CLOUD)
	$(COMPARE) --out $(CURDIR)/bin/peers-patterns.json $(PEERS) $(NATS) --workloads patterns --mailboxes 1000
	@$(MAKE) --no-print-directory -j1 -o build bench-groups bench-calls bench-readme

bench-topics: build ## compare Publish, Fanout, a Sender for each subscriber and NATS, for about a minute a round
	$(COMPARE) --out $(CURDIR)/bin/peers-topics.json $(PEERS) --peers nats-r3-default --workloads topics

bench-readme: build ## the part of bench-peers with all figures of the README and the manual, for about 9 minutes a round
	@$(MAKE) --no-print-directory -j1 -o build $(PUBLISHED) bench-figures

bench-throughput: build ## the part of bench-readme with the rates of NATS, RabbitMQ and Redis
	$(MEASURE)/peers.json $(README_PEERS) --workloads topic-10,e2e,send $(PEERS)

bench-latency: build ## the part with a minute of latency in each round, and one sender, on clusters that e2e has warmed
	$(MEASURE)/latency.json --peers nats-r3-default --workloads e2e,latency,single --latency-duration 1m $(PEERS)

bench-keys: build ## the part with ordering keys, from end to end and in a backlog
	$(MEASURE)/keys.json --peers nats-r3-default --workloads e2e,e2e-keys,drain,drain-keys $(PEERS)

bench-cloud: build ## the part with a cloud's disk and network
	$(MEASURE)/cloud.json --peers nats-r3-default --workloads e2e,single $(CLOUD) $(PEERS)

bench-groups: build ## compare one mail group with four
	$(COMPARE) --duration 2s --out $(CURDIR)/bin/peers-groups.json --peers sealmq-one-group --workloads topic-10,e2e,latency,latency-200 --latency-duration 4s $(PEERS)

bench-jobs: build ## the part that compares the outbox and the inbox with River; needs PostgreSQL
	$(MEASURE)/jobs.json --peers river --workloads jobs --sizes 256 --duration 3s $(PEERS)

bench-calls: build ## compare the calls that wait for their answer with those of NATS
	$(COMPARE) --duration 2s --out $(CURDIR)/bin/peers-calls.json --peers nats-r3-default --workloads calls $(PEERS)

INTERFACES_ENV = $(call prefix,interfaces,bench/interfaces/requirements.txt)
INTERFACES_VENV = $(CURDIR)/bin/interfaces-venv
bench-interfaces: build python-tools $(JS_CLIENT) bench/interfaces/node_modules/.package-lock.json ## each interface beside its peer; needs Node.js, Python, micromamba and PostgreSQL; PEERS='--interfaces python --workloads jobs --sizes 1024' for one row; AGAINST= a Python with another build of the package
	@$(call pip,$(INTERFACES_ENV),bench/interfaces/requirements.txt)
	@$(call conda,$(REDIS_ENV),test/django/packages.txt)
	$(call venv,$(PACKAGE_ENV),$(INTERFACES_VENV))
	echo '$(INTERFACES_ENV)'/lib/python3.*/site-packages >"$$(echo '$(INTERFACES_VENV)'/lib/python3.*/site-packages)/peers.pth"
	ln -sf '$(REDIS_ENV)/bin/redis-server' '$(INTERFACES_VENV)/bin'
	$(WORKSPACE) $(GO) build -o bin/ ./bench/peers
	bin/peers interfaces $(if $(AGAINST),--against '$(AGAINST)') $(PEERS)

bench-figures: ## copy the results of those parts to bench/results, and write their charts and tables
	cp $(RESULTS)/*.json bench/results
	cd bench/peers && $(WORKSPACE) $(GO) run . plot --out ../results ../results/peers.json
	$(GO) test ./bench -run Figures -update

generate: ## write the code and the reference pages that follow from settings, limits, messages and commands
	$(GO) test ./internal/schema -run TestGeneratedFiles -update
	$(GO) generate ./wire
	$(GO) test ./test/repo -run TestLimits -update
	$(GO) test ./client/internal/errs -update
	$(GO) test ./manage/doctor -run TestPageHas -update
	$(GO) test ./manage/fail -run TestIndexOfErrorCodes -update
	$(GO) test ./test/race/clustertest -run 'TestOperatorListener$$' -update
	$(GO) test ./sidecar/rest -run TestOpenAPIFile -update
	$(GO) test ./cmd/sealmq -run TestCLIDocument -update

prove: ## power cuts, kills, partitions, damaged files, upgrades and checked histories, as root: an hour or more; LONG=-long for hours, PROOF= for a small part
	$(GO) test -count=1 -timeout 0 -v ./test/prove $(PROOF) $(LONG)

prove-sample: ## CI's share of the proof: a few faults of each kind, the data of all releases, and an upgrade from the last
	$(GOTEST) -count=1 -vet=off -parallel 4 -timeout $(TIMEOUT_MINUTES)m ./test/prove -cuts 5 -faults 3 -operations 50000 \
	  -run 'PowerCuts|Kills|Histories|Partitions|Damaged|Backups|ReleasedData|KilledReleases|LatestRelease|EveryListing|RollingUpgrade|ClientsUpgrade|TwoOfThree|DevSurvivesSleep'

sim: ## whole clusters through faults in simulated time, for two or three CPU minutes; SEED= repeats one; SEEDS=, FOR= or CUTS= for more; EXACT=1 for exact replay
	@$(SIM) $(if $(PROFILE),-profile $(PROFILE)) $(if $(SEED),-test.run '^TestSchedule$$' -seed $(SEED) -trace -,\
	  -test.run '^TestSchedules$$' -sim -failures bin $(if $(FROM),-from $(FROM)) $(if $(SEEDS),-seeds $(SEEDS)) \
	  $(if $(FOR),-for $(FOR)) $(if $(CUTS),-cuts $(CUTS)) $(if $(JOBS),-jobs $(JOBS)) $(if $(KEEP_GOING),-keep-going))
	$(if $(SEED)$(PROFILE)$(FROM)$(SEEDS)$(FOR)$(CUTS),,@$(MAKE) --no-print-directory sim PROFILE=months)
	$(if $(SEED)$(PROFILE)$(FROM)$(SEEDS)$(FOR)$(CUTS),,@$(MAKE) --no-print-directory sim PROFILE=stalls)
	$(if $(SEED)$(PROFILE)$(FROM)$(SEEDS)$(FOR)$(CUTS),,@$(MAKE) --no-print-directory sim PROFILE=topics)
	$(if $(SEED)$(PROFILE)$(FROM)$(SEEDS)$(FOR)$(CUTS),,@$(MAKE) --no-print-directory sim-years)

sim-years: ## ten years of one cluster, crossed in hops; SEED= for other years; YEARS= or HOPS= (more in each year) for more
	@$(SIM) -test.run '^TestYears$$' -sim $(if $(SEED),-seed $(SEED)) \
	  $(if $(YEARS),-years $(YEARS)) $(if $(HOPS),-hops $(HOPS))

sim-exact: override EXACT = 1
sim-exact: ## check that schedules replay exactly; the first run rebuilds all packages
	@$(SIM) -test.run '^TestReplay$$' -test.v $(if $(FROM),-from $(FROM)) $(if $(SEEDS),-seeds $(SEEDS))

sim-planted: ## put known bugs back, one at a time, and report how soon the simulator finds each; FAULT= for one; CPU= for the limit
	$(GO) run ./test/sim/planted $(if $(CPU),-cpu $(CPU)) $(FAULT)

stores: ## the cycle of backups against SeaweedFS on loopback; needs micromamba, or STORES= with weed or minio
	@$(if $(STORES),,$(call conda,$(STORES_ENV),$(STORES_LIST)))
	$(GO) test -count=1 -vet=off -timeout 30m -v -run '^TestRealStores$$' ./cmd/sealmq/toolstest \
	  -stores '$(or $(STORES),$(STORES_ENV)/bin/weed)'

vault: ## the HSM page against Vault on loopback; needs micromamba, curl and jq
	@$(call conda,$(VAULT_ENV),$(VAULT_LIST))
	$(GO) test -count=1 -vet=off -timeout 30m -v -run '^TestVaultSigningProgram$$' ./cmd/sealmq/toolstest -vault '$(VAULT_ENV)/bin/vault'

soak: ## the tests that take minutes or hours, at their full size
	$(GO) test -timeout 0 $(SOAK) -long

# Most targets are tiny, so each gets one CPU, and several run at a time. A failure does not stop the others.
FUZZTIME ?= 10s
fuzz: ## every fuzz target for ten seconds on one CPU; FUZZTIME= for another time
	@grep -ro --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed 's|/[^/]*:func | |' | \
	  xargs -n 2 -P "$$(getconf _NPROCESSORS_ONLN)" sh -c \
	  '$(GO) test -vet=off -run "^$$" -fuzz "^$$1$$" -fuzztime $(FUZZTIME) -parallel 1 "$$0" || { echo "$$1 has failed" >&2; exit 1; }'

.PHONY: help ci release-check lint lint-tools lint-js-tools lint-shell-tools lint-shell lint-python lint-js lint-go rekeys test-repo build packages test-packages vulns demo test test-race test-full test-tools test-outbox test-postgres test-pipeline pipeline-tools test-js python-tools python-package test-python test-guides test-pip test-frameworks django-tools test-django test-django-versions bench-interfaces conformance lies lies-planted interop interop-python test-celery test-java docs chart test-deploy browser check promises claims bench bench-peers bench-topics bench-groups bench-calls bench-readme $(PUBLISHED) bench-figures generate prove prove-sample sim sim-years sim-exact sim-planted stores vault soak fuzz
.DEFAULT_GOAL := help
