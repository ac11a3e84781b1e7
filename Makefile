# LIMIT_* are the timeouts of the targets.
# Tools are run at a pinned version, so nothing needs to be installed but Go.

STATICCHECK    = honnef.co/go/tools/cmd/staticcheck@v0.8.2
E2E            = ./cmd/muster/internal/e2e
INTEGRATION    = ./agent/agenttest/integration
CONFORMANCE    = api/etcd/conformance
FUZZTIME      ?= 10s
BENCHTIME     ?= 1s
SOAKTIME      ?= 1h
AGINGHOURS    ?= 12
TORTURETIME   ?= 5m
FAULTTIME     ?= 2h
CHAOSTIME     ?= 30m
UPGRADETIME   ?= 3m
HISTORIES     ?= 10000
POWERCUTS     ?= 100
FAILOVERS     ?= 20
FLEET         ?= 300
SCALE         ?= 1000 10000
MEMBERS       ?= 500
ZKREQUESTS    ?= 1000000
ZKROUNDS      ?= 5
ETCDSEED      ?= 1
ETCDROUNDS    ?= 5
LIMIT_BUILD    = 10m
LIMIT_LINT     = 30m
LIMIT_TEST     = 10m
LIMIT_RACE     = 15m
LIMIT_FUZZ     = 30m
LIMIT_BENCH    = 20m
LIMIT_TORTURE  = 20m
LIMIT_FAULTS   = 3h
LIMIT_CHAOS    = 3h
LIMIT_UPGRADE  = 1h
LIMIT_FAILOVER = 40m
LIMIT_SOAK     = 90m
LIMIT_E2E      = 10m
LIMIT_COMPAT   = 25m
LIMIT_DOCKER   = 15m
LIMIT_GUEST    = 2h
LIMIT_DIST     = 30m
LIMIT_RELEASE  = 1h

# lint, test, docs and released-names use Go's defaults, and so share a build cache with a contributor's "go build" and "go test".
# With any other target, the flags are those of .ci/run and of releases, which share another.
ifneq ($(filter-out lint test docs released-names help,$(or $(MAKECMDGOALS),all)),)
export CGO_ENABLED ?= 0
export GOFLAGS     ?= -trimpath -gcflags=all=-dwarf=false
endif

# The long fault tests use new seeds.
torture faults chaos: export MUSTER_TEST_SEED ?= $(shell date +%s)

# GNU timeout, if it is installed, stops what hangs outside of a test.
TIMEOUT ?= $(if $(shell command -v timeout),timeout $(1))

.PHONY: all help build test race lint fuzz planted bench bench-dns bench-etcd etcd kubernetes moving frameworks bench-zookeeper zookeeper soak aging simulate power-cuts torture faults chaos upgrade migration failover fleet scale e2e compat integrations limits docs released-names screenshot docker image guest dist release vulncheck

all: build lint test

## help: list the targets
help:
	@sed -n 's/^## //p' Makefile

## build: build a static, reproducible bin/muster
build:
	$(call TIMEOUT,$(LIMIT_BUILD)) env CGO_ENABLED=0 go build -trimpath -tags disable_pgv -ldflags='-s -w' -o bin/muster ./cmd/muster

## test: run the default and the long tests; those that need a missing program are skipped
test:
	MUSTER_TEST_LONG=1 go test -timeout $(LIMIT_TEST) ./...

## race: run the short tests with the race detector
race:
	MUSTER_TEST_LONG=1 CGO_ENABLED=1 go test -race -short -cpu=1 -parallel=4 -timeout $(LIMIT_RACE) ./...

## lint: run gofmt, vet, go fix and staticcheck
lint:
	@unformatted=$$(gofmt -l .); test -z "$$unformatted" || { echo "gofmt would change:" $$unformatted; exit 1; }
	$(call TIMEOUT,$(LIMIT_LINT)) go vet ./...
	$(call TIMEOUT,$(LIMIT_LINT)) go fix -diff ./...
	$(call TIMEOUT,$(LIMIT_LINT)) go run $(STATICCHECK) ./...

## fuzz: run each fuzz test for FUZZTIME
fuzz:
	$(call TIMEOUT,$(LIMIT_FUZZ)) .ci/fuzz $(FUZZTIME)

## planted: check that the tests catch each bug in .ci/planted
planted:
	.ci/plant

## bench: run every benchmark, as for docs/reference/performance.md
bench:
	go test -run '^$$' -bench . -benchmem -benchtime $(BENCHTIME) -timeout $(LIMIT_BENCH) ./...

## bench-dns: compare throughput and CPU time with CoreDNS, gdnsd and Knot DNS; run ".ci/install coredns gdnsd knotd" first
bench-dns:
	bash -c '. .ci/env && go test -run "^$$" -bench DNSBesidePeers -benchtime 2x -timeout $(LIMIT_BENCH) $(E2E)'

## bench-etcd: compare throughput, CPU time and memory with etcd 3.7; run .ci/install first
bench-etcd:
	go test -C $(CONFORMANCE) -run '^$$' -bench . -benchtime 1x -timeout $(LIMIT_BENCH)

## etcd: compare responses with etcd 3.7, run its clients and Kubernetes, and check histories under faults; run .ci/install first
etcd:
	. .ci/env && go test -C $(CONFORMANCE) -count=1 -timeout $(LIMIT_COMPAT) -parallel 4 -seed=$(ETCDSEED)
	go test -count=1 -run '^TestEtcd' -timeout $(LIMIT_FAULTS) -v $(E2E) -etcd -etcd.rounds=$(ETCDROUNDS)

## kubernetes: test the bridge and the Helm chart with real Kubernetes control planes; requires root; run .ci/install first
kubernetes:
	. .ci/env && go test -count=1 -run '^TestKubernetes' -timeout $(LIMIT_E2E) -v $(E2E) -kubernetes

## moving: run RabbitMQ, kube-apiserver, ClickHouse and a SASL client through a leader kill; run .ci/install first
moving:
	. .ci/env && go test -count=1 -run '^TestMoving' -timeout $(LIMIT_COMPAT) -v $(E2E) -moving

## frameworks: run Spring Cloud, Envoy and grpc-java through a canary, a deployment and an outage; requires root
frameworks:
	.ci/run frameworks

## bench-zookeeper: compare throughput, CPU time and memory with Debian's ZooKeeper; run .ci/install first
bench-zookeeper:
	go test -run '^$$' -bench BesideZooKeeper -benchtime 1x -timeout $(LIMIT_BENCH) $(E2E) -zookeeper

## zookeeper: compare replies with Debian's ZooKeeper, run its clients, and check histories under faults; run .ci/install first
zookeeper:
	go test -count=1 -run '^TestZooKeeper' -timeout $(LIMIT_FAULTS) -v $(E2E) -zookeeper -zookeeper.requests=$(ZKREQUESTS) -zookeeper.rounds=$(ZKROUNDS)

## simulate: run HISTORIES new histories of whole servers under overlapping faults, in virtual time
simulate:
	go test -count=1 -run '^TestSimulator$$' -timeout $(LIMIT_FAULTS) ./agent/agenttest/simulator -seed=0 -histories=$(HISTORIES)

## power-cuts: cut the power of an ext4 loop device POWERCUTS times; requires Linux and root
power-cuts:
	go test -count=1 -run '^TestPowerCuts$$' -timeout $(LIMIT_TORTURE) -v $(E2E) -power-cuts=$(POWERCUTS)

## torture: run faults and chaos, kill the binary during writes, and compare the state with a model
torture: faults chaos
	go test -count=1 -run '^TestTorture' -timeout $(LIMIT_TORTURE) $(E2E) -torture=$(TORTURETIME)
	go test -count=1 -run '^TestModel$$' -timeout $(LIMIT_TORTURE) ./agent/state -model=$(TORTURETIME)

## faults: check client histories under process faults; for a longer run: make faults FAULTTIME=24h LIMIT_FAULTS=25h
faults:
	go test -count=1 -run '^TestFaults' -timeout $(LIMIT_FAULTS) -v $(E2E) -faults=$(FAULTTIME)
	go test -count=1 -run '^TestWritesDuringLeaderFailures$$' -timeout $(LIMIT_FAULTS) -v $(E2E) -leaders=$(FAILOVERS)

## chaos: inject network, disk and clock faults for CHAOSTIME per test; count false alarms and needless elections; requires root
chaos:
	go test -count=1 -run '^TestChaos' -timeout $(LIMIT_CHAOS) -v $(INTEGRATION)/cluster -chaos=$(CHAOSTIME)
	go test -count=1 -run '^TestNetns' -timeout $(LIMIT_CHAOS) -v $(E2E) -netns

## upgrade: upgrade a cluster of the previous release, one agent at a time, under load
upgrade:
	go test -count=1 -run '^TestUpgrade$$' -timeout $(LIMIT_UPGRADE) -v $(E2E) -upgrade=$(UPGRADETIME)

## failover: measure recovery from the loss of a server or client agent
failover:
	go test -count=1 -run '^TestFailover' -timeout $(LIMIT_FAILOVER) -v $(E2E) -failover=$(FAILOVERS)

## migration: move a cluster host by host, from a second Muster cluster or the Consul binary CONSUL
migration:
	go test -count=1 -run '^TestMigration$$' -timeout 10m -v $(E2E) -migration -consul=$(CONSUL)

## fleet: measure how FLEET real client agents on this host recover from overload; requires Linux and about 8 GiB of memory
fleet: build
	MUSTER_TEST_BINARY=$(CURDIR)/bin/muster go test -bench Fleet -benchtime 1x -v ./agent/agenttest/fleet -agents=$(FLEET)

## scale: measure three servers with SCALE simulated agents, and gossip with MEMBERS in virtual time; requires Linux and about 8 GiB of memory
scale: build
	for n in $(SCALE); do MUSTER_TEST_BINARY=$(CURDIR)/bin/muster go test -bench Scale -benchtime 1x -v ./agent/agenttest/fleet -agents=$$n || exit 1; done
	MUSTER_TEST_BINARY=$(CURDIR)/bin/muster go test -bench 'Outage|Return' -benchtime 1x -v ./agent/agenttest/fleet -agents=$(firstword $(SCALE)) -watches=2 -large=10
	go test -count=1 -run '^TestVirtualPool$$' -timeout $(LIMIT_BENCH) -v ./agent/gossip -members=$(MEMBERS)

## soak: send every kind of request for SOAKTIME, then check for heap and goroutine leaks
soak:
	go test -count=1 -run '^TestSoak' -timeout $(LIMIT_SOAK) -v $(E2E) -soak=$(SOAKTIME)

## aging: check that resource use levels off in AGINGHOURS virtual hours of ever new services, hosts, tokens and locks
aging:
	go test -count=1 -run '^TestAging$$' -timeout $(LIMIT_SOAK) -v $(INTEGRATION)/security -aging=$(AGINGHOURS)

## e2e: test the built binary and the manual's commands
e2e:
	go test -count=1 -run '^(TestE2E|TestREADME)' -timeout $(LIMIT_E2E) -v $(E2E)

## compat: run the recorded responses, user scenarios and the official client's tests
compat:
	$(call TIMEOUT,$(LIMIT_COMPAT)) .ci/compat

## integrations: run Vault and Nomad against default-deny ACLs; requires root and micromamba
integrations:
	$(call TIMEOUT,$(LIMIT_COMPAT)) .ci/integrations

## limits: load a server capped at 512 MiB, and save and restore a state above 1 GiB (about 6 GiB of memory and disk)
limits:
	go test -count=1 -run '^Test(MemoryLimit.*|LargeSnapshot)$$' -timeout 1h $(E2E) -memory -large-snapshot=1030

## docs: regenerate the API, CLI and configuration references
docs:
	go test -count=1 -run Reference ./api ./agent/config ./agent/process/telemetry ./cmd/muster/internal/commands -update
	go test -count=1 -run Reference ./api/internal/integration -update

## released-names: append the new names of this release to packaging/released-names.txt
released-names:
	MUSTER_TEST_RECORD_NAMES=1 go test -count=1 -p=1 -run '^TestReleased' ./api ./agent/config ./agent/state ./agent/process/telemetry ./cmd/muster/internal/commands $(E2E)

## screenshot: regenerate the pictures of the Web UI; requires Chromium
screenshot:
	go test -count=1 -run '^TestPage$$/incident' $(INTEGRATION)/ui -browser -screenshots=$(CURDIR)/docs/images

## docker: build and start the container image; requires a Docker engine
docker:
	go test -count=1 -run '^TestDocker' -timeout $(LIMIT_DOCKER) -v $(E2E) -docker

## image: build and run both container images with Buildah, offline; requires root
image:
	$(call TIMEOUT,$(LIMIT_DOCKER)) .ci/image

## guest: test the package, the image and the Helm chart under systemd, Docker and kubelet in QEMU; requires root
guest:
	$(call TIMEOUT,$(LIMIT_GUEST)) .ci/guest/run

## dist: build archives for Linux, macOS and Windows, Debian and RPM packages, and checksums
dist:
	$(call TIMEOUT,$(LIMIT_DIST)) packaging/dist dist

## release: build archives, packages, images, the Helm chart and checksums from a clean checkout; requires Buildah
release:
	$(call TIMEOUT,$(LIMIT_RELEASE)) packaging/release dist/release

## vulncheck: check for known vulnerabilities; requires the network
vulncheck:
	$(call TIMEOUT,$(LIMIT_LINT)) .ci/vulncheck
