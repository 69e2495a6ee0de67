# Targets for people. `make test` and `make demo` need Go and Debian packages, which they install when they run as root;
# otherwise they name them in one line. .github/CONTRIBUTING.md explains the tiers of tests.

SHELL := /bin/bash
parts := appliance ftlink hvd image

# Tests, tools and images are built with the same settings, so each package is compiled once, for all checkouts.
# DWARF would take a quarter of that time.
export CGO_ENABLED := 0
# The tests use the Go that a release is built with, and an installed Go of another version fetches it.
export GOTOOLCHAIN := $(shell sed -n 's/^toolchain //p' go.mod)
tags := netgo,osusergo
flags := -trimpath -tags=$(tags) -gcflags=all=-dwarf=false
export GOFLAGS := $(strip $(filter-out $(flags),$(shell go env GOFLAGS)) $(flags))

# Packages that start goroutines, in their tests or not.
starts := ^\s*go [a-z].*[({]|\.Go\(func|AfterFunc\(
concurrent = $(sort $(dir $(shell grep -rlE '$(starts)' --include='*.go' --exclude-dir=testdata $(parts:%=./%))))
# Their long tests have one goroutine, in which delays at mutexes find nothing.
one-thread := %/monitor/alert %/monitor/history
overlay := -overlay .cache/delays/overlay.json
delayed = $(filter-out $(one-thread),$(shell go list ./hvd/daemon/...))
# Under the race detector these start first, or they would end alone on one core.
longest := ./hvd/volume ./appliance/duet
native := ./image/internal/nativetest

# What the demo, the matrices and the soaks can have the volume on: pairlab.Targets. The first one is the usual.
targets := istgt lio lio-listed mirror
ifneq ($(filter demo matrix native-matrix reference soak-pair soak-native soak-owners,$(MAKECMDGOALS)),)
ifneq ($(filter-out $(targets),$(TARGET)),)
$(error there is no TARGET=$(TARGET); there are $(targets))
endif
endif
on := $(if $(TARGET),-target $(TARGET))
cpus := $(if $(CPUS),-cpus $(CPUS))
# $(call tier,NAME) runs the tests that declare that tier: see image/tier. make check vets them.
tier = go run ./image/gotest -tier $(1) -vet=off
summary := go run ./image/gotest -summary
all-of := --no-print-directory --keep-going
only = $(if $(ONLY),-run '$(ONLY)')
# A random seed. The shell draws it, so that the release check sees the same command each time.
new-seed := $$((RANDOM * 32768 + RANDOM + 1))
# These have run in make test, or run in make slow. CI leaves the slow ones to the release check.
repeated := pure,slow
# Native pairs side by side are about a hundred Go processes, whose runtimes sleep for microseconds
# at a time. With a timer slack of 1 ms those wakeups merge, which halves the tests' time.
side-by-side := echo 1000000 >/proc/self/timerslack_ns;
# Tests start many short programs, and the detector would hold each for a second at its exit.
race: export GORACE := atexit_sleep_ms=0
# What emulated hosts need is judged by their progress: these limits only end what hangs.
emulated := -p 1 -timeout 6h
verbose := -v -count=1 -timeout 24h

.PHONY: help help-all test test-ci release-check test-rest test-all check pure slow web-ui native-failovers native quick race delays delays-overlay native-released native-mirror native-matrix ci-hosts \
	rest-long rest-hosts rest-pair rest-in-host rest-others nested packages test-packages demo kvm kvm-emulated screenshots manual-images bench bench-sizes bench-pair fuzz fuzz-briefly sim mirror-proof fences flips matrix \
	reference soak-pair soak-native soak-owners soak-backups backup-servers vcsim soak-emulated soak-postgres soak-netboot soak-update soak lio host guests vmx torture kernel firmware image bundle release fmt
.NOTPARALLEL: # an emulated host needs a core for itself

help:
	@echo 'make demo [KEEP=1]    a pair in QEMU whose hosts are killed under load; KEEP=1 leaves it running, V=1 adds figures'
	@echo 'make demo KVM=1       the same on this processor, by nested virtualization, and not emulated'
	@echo 'make kvm [OUT=FILE]   checkpoints on this processor, with /dev/kvm: tests, failovers, and the report duet-host-test.json'
	@echo 'make test             after a change: pure tests, native failovers of both methods, an emulated failover'
	@echo 'make test-ci          what CI adds to check and test: slow tests, the web UI, native pairs, the race detector, emulated hosts'
	@echo 'make release-check    before a release: all tests, for hours; it repeats only the steps whose inputs have changed'
	@echo 'make check            linters, apidiff against the last release, duet for other systems, the docs; needs the git history'
	@echo 'make fmt              format all sources'
	@echo 'make sim [SEEDS=n]    new histories of a simulated pair; FROM=n repeats those from that seed on; SEED=n plays one, with a trace'
	@echo 'make release [OUT=DIR] what people download, in dist: image, network boot file, update, duet, hvd, guest agent, checksums'
	@echo 'make image [OUT=FILE] the disk image of all hosts, duet.img, and duet.efi, the same for network boot'
	@echo 'make bundle           the same as a signed update, duet.gaf; image/BUILDING.md tells how to make its keys'
	@echo 'make help-all         all other targets'

help-all: help
	@echo
	@echo 'make packages         install what all tests need, and unpack their servers into the cache'
	@echo 'make pure             the tests that start no hosts'
	@echo 'make slow             those of them that are too slow for make test, and web-ui'
	@echo 'make web-ui           the web UI in a browser'
	@echo 'make native-failovers a native pair: a failover in lockstep, and one with checkpoints'
	@echo 'make native           those, and what users do day to day'
	@echo 'make quick            an emulated pair, one of whose hosts is killed'
	@echo 'make race             the race detector on all packages with goroutines, with random delays at the daemon'"'"'s mutexes, and on a native pair'
	@echo 'make delays           the daemon'"'"'s tests with those delays alone'
	@echo 'make native-matrix [CELLS=regexp]   the matrix on native pairs, side by side'
	@echo 'make ci-hosts         in emulated hosts: replay, boot of the image, the web UI in a browser'
	@echo 'make fuzz-briefly     each parser of foreign bytes for two seconds'
	@echo 'make test-rest        test-ci, and the emulated tests that have no target below'
	@echo 'make test-all         make check, make test, and then make test-rest'
	@echo 'make nested           the tests of test-all that start emulated hosts'
	@echo 'make demo [SEED=n] [PROCESSORS=n] [TARGET=lio]   with other draws, processors for each host, Linux'"'"'s own target'
	@echo '                      GUEST=debian: the guest is a whole Debian; KEEP=1 OFFLINE=1: the pair that stays reaches no network;'
	@echo '                      CPUS=n, also for native-matrix, soak-update and vmx: a guest with that many processors, protected by checkpoints'
	@echo 'make kvm [ONLY=regexp] [T=1m]   some of its parts (ONLY=list names them); T is the length of the host test'
	@echo 'make kvm-emulated [ONLY=regexp]   make kvm in an emulated computer with Debian'"'"'s own kernel'
	@echo 'make screenshots [FAILOVER=1]   the pictures of the web UI, from the pair of make demo KEEP=1; FAILOVER=1 freezes its primary for one more;'
	@echo '                      ADDRESS=host takes them from another pair, whose password is in DUET_PASSWORD'
	@echo 'make manual-images    all of those pictures, from native pairs; one of them has a mirror'
	@echo 'make sim SEED=n [VARY=n KEEP=steps]   a history, cut down; HOURS=1000 plays heartbeats that come late, and wants no suspicion'
	@echo '                      KIND=lockstep or KIND=checkpoints: only guests of that kind'
	@echo 'make mirror-proof [ONLY=regexp] [FROM=n SEEDS=n]   the mirror'"'"'s protocol: the exhaustive search, its mutations, 100,000 simulated histories'
	@echo 'make fences           virtio queues raced on two cores, also without each fence, which must fail'
	@echo 'make fuzz [T=1h] [ONLY=regexp]   all parsers of foreign bytes, which share that time'
	@echo 'make flips [N=n] [SEED=s]    bits flipped in a simulated secondary: each must be harmless, or be found and repaired'
	@echo 'make matrix [CELLS=regexp]   everything that can break on an emulated pair (hours); REST=1: what no native pair can run'
	@echo 'make soak-pair [FAILOVERS=n] 1,000 native failovers of 8 VMs (soak-native NATIVE=n SEED=s), then 25 emulated ones (soak-emulated)'
	@echo '                      LIGHT=1: clients rest during state transfers, for a slow computer; make matrix takes FAILOVERS=n, too;'
	@echo '                      TARGET=lio: the volume of these three is on Linux'"'"'s own target in the place of istgt;'
	@echo '                      TARGET=lio-listed: the same, with an ACL that lists only the two hosts;'
	@echo '                      TARGET=mirror, also for demo, native-matrix, reference and soak-owners: on the hosts'"'"' own disks'
	@echo 'make soak-owners [DRAWS=n] [SEED=s] [PAIRS=n]   2,000 actions of owners and faults on top of each other, under one judge'
	@echo 'make reference [CELLS=regexp] [GIB=n]   the native matrix with the reference VM: 4 vCPUs, 64 GiB, 500 GiB, 32 clients'
	@echo 'make native-released  the last release beside this one: its duet, its hosts, and pairs of both; needs the git history'
	@echo 'make native-mirror    a mirror on native pairs: the wizard, the move and back, the only copy under shutdowns and a UPS, bad sectors, sick disks'
	@echo 'make soak-backups [BACKUPS=n] [SEED=s]   200 backups on native pairs, under random writes and faults'
	@echo 'make vcsim            reads a VM from the simulator of ESXi in govmomi'
	@echo 'make backup-servers   the manual'"'"'s recipe on MinIO, and backups to rclone; needs micromamba'
	@echo 'make soak-postgres [FAILOVERS=n]   PostgreSQL on 4 processors through 25 emulated failovers and switchovers'
	@echo 'make soak-netboot     new servers booted by PXE, HTTP and proxy DHCP, and from all kinds of disks'
	@echo 'make soak-update [CUTS=n] [ONLY=regexp]   updates of an emulated host whose power fails, and one of a pair whose guest is in use'
	@echo 'make soak [RUNS=n] [SEED=s]   record and replay unmodified guests at work until something differs'
	@echo 'make lio [ONLY=regexp]   the initiator on Linux'"'"'s own target: connections cut everywhere, restarts, late writes,'
	@echo '                      64 VMs fenced at once, a full and a slow disk; then some of it on a newer kernel'
	@echo 'make host [ONLY=regexp]      the way of the manual from two new disks to a protected guest; a host whose daemon hangs,'
	@echo '                      hosts whose /perm is full or damaged, a pair that doesn'"'"'t fit, a changed definition;'
	@echo '                      guests that fail at boot, hang, and start in their order after a power cut;'
	@echo '                      a mirror after a power cut, and its NVMe disk replaced while clients write;'
	@echo '                      an intruder in a jail, a hostile guest, and a host that runs out of everything'
	@echo 'make guests [ONLY=regexp]    guests with UEFI and boot loaders of their own: replayed, protected, used at their screens, and on SATA'
	@echo 'make vmx [ONLY=regexp]       the tests that need KVM, and a pair, on Intel'"'"'s processor in Bochs; some on AMD'"'"'s (hours)'
	@echo 'make torture [PART=n/m]       inputs at every exit, trap and instruction of a small guest, replayed: an hour,'
	@echo '                      or one of m parts, which together are the whole; STORM=20m tries fewer, under many interrupts of the host'
	@echo 'make bench            benchmarks: log, link and iSCSI here, iSCSI against Linux, a guest in an emulated host by instructions;'
	@echo '                      PROFILE=file writes where hvd spends them while it records;'
	@echo '                      AGAINST=commit [ROUNDS=n] compares failovers with those of that commit, on one pair'
	@echo 'make bench-sizes      the part of it about large guests, fast links and slow arrays, with a native pair'
	@echo 'make bench-pair [ONLY=MirrorCommits] [ARGS=flags]   of those, the ones on native pairs; as root it counts system calls'
	@echo 'make kernel           rebuild image/kernel/vmlinuz'
	@echo 'make firmware         take the guests'"'"' firmware anew from Debian'"'"'s packages ovmf and seabios'

test: test-packages
	@$(summary) $(MAKE) $(all-of) -o test-packages pure native-failovers quick

test-ci: packages
	@$(summary) $(MAKE) $(all-of) -o packages -o native-failovers slow native race native-matrix ci-hosts repeated=pure

release-check: packages
	@go run ./image/internal/releasecheck .ci/release-steps

test-all: check test test-rest

test-rest: test-ci fuzz-briefly rest-long rest-hosts

nested: quick ci-hosts rest-long rest-hosts

rest-hosts: rest-pair rest-in-host rest-others

page := hvd/daemon/page
check-tiers := check,scripts

check:
	@go run ./image packages -for check
	go run ./image/internal/apicheck
	@files=$$(go run mvdan.cc/gofumpt -l $(parts)) && test -z "$$files" || { echo "not formatted (make fmt does it):" $$files; exit 1; }
	go vet ./...
	go run honnef.co/go/tools/cmd/staticcheck ./...
	@cd $(page) && { test node_modules/.package-lock.json -nt package-lock.json || npm ci --no-audit --no-fund; }
	$(call tier,$(check-tiers)) -count=1 -timeout 1h

pure: test-packages
	$(call tier,pure) -p 6 -timeout 1h ./...

# In one run, since many slow tests only wait while the browser computes.
slow-tiers := slow,web-ui
slow: packages
	$(call tier,$(slow-tiers)) -p 6 -timeout 1h
	$(call tier,flips) -timeout 1h -tags $(tags),faultinject

web-ui: packages
	$(call tier,web-ui) -timeout 1h

native-failovers: test-packages
	$(call tier,native-failovers) -timeout 1h

# A native pair mostly waits for timers.
native: packages native-failovers
	$(side-by-side) $(call tier,native) -p 1 -parallel 3 -timeout 1h

quick: test-packages
	$(call tier,quick) $(emulated)

race: packages delays-overlay
	@CGO_ENABLED=1 $(call tier,$(repeated)) -p 4 -timeout 1h -race -short $(overlay) $(longest) $(delayed) \
		$(filter-out %/boottest/ %/nativetest/ %/sim/ ./hvd/daemon/%,$(concurrent))
	CGO_ENABLED=1 $(call tier,sim) -timeout 1h -race -run 'TestSeeds$$' -sim.seeds 50 # a history has one thread
	$(side-by-side) CGO_ENABLED=1 $(call tier,race) -timeout 1h -race -pairs 2 -cells '^(seeding|switching-over):(process|link)'

delays: packages delays-overlay
	$(call tier,$(repeated)) -count=1 -timeout 1h -short $(overlay) $(delayed)

delays-overlay:
	go run ./image/internal/delays .cache/delays hvd/daemon

native-released: packages
	$(side-by-side) $(call tier,native-released) -parallel 3 -timeout 1h

native-mirror: packages
	$(side-by-side) $(call tier,native-mirror) -p 1 -parallel 3 -timeout 1h

native-matrix: packages
	$(side-by-side) $(call tier,native-matrix) -v -timeout 1h $(if $(CELLS)$(TARGET),-run 'TestMatrix$$') -cells '$(or $(CELLS),.)' $(cpus) $(on)

# The tests share out the cores themselves, so go test needn't hold any of them back.
ci-hosts: packages
	$(call tier,ci-hosts) $(emulated) -parallel 16

rest-long: packages
	$(call tier,rest-long) $(emulated) -count=1
	rm -rf .cache/guest.img .cache/boot && go run ./image guest .cache/guest.img
	PATH="$$PATH:/usr/sbin" debugfs -R 'rdump /boot .cache' .cache/guest.img
	DUET_TEST_GUEST='$(CURDIR)/.cache/guest.img' DUET_TEST_KERNEL='$(CURDIR)/image/kernel/vmlinuz' \
		DUET_TEST_KERNELS='$(CURDIR)/.cache/boot' DUET_TEST_INITRD="$$(echo '$(CURDIR)'/.cache/boot/initrd.img-*)" \
		$(call tier,real-guest) -count=1

rest-pair: packages
	$(call tier,rest-pair) $(emulated) -count=1

rest-in-host: packages
	$(call tier,rest-in-host) $(emulated) -count=1

rest-others: packages
	$(call tier,rest-others) $(emulated) -count=1

fuzz-briefly:
	go run ./image/fuzz -each 2s

# Tests in a network namespace build programs, whose modules they can't download.
modules := go list -deps ./... >/dev/null

packages:
	@$(modules) && go run ./image packages -tests

test-packages:
	@echo "checking the packages that the tests need; the first run compiles for a minute"
	@$(modules) && go run ./image packages -for test

demo:
	@test -x .cache/bin/launch || echo "building the demo"
	@go build -buildvcs=false -o .cache/bin/launch ./image/launch
	@.cache/bin/launch ./image/demo $(if $(V),-v) $(if $(SEED),-seed $(SEED)) $(if $(KEEP),-keep) $(if $(OFFLINE),-offline) $(if $(GUEST),-guest '$(GUEST)') $(if $(PROCESSORS),-processors $(PROCESSORS)) $(if $(filter-out 0,$(KVM)),-kvm) $(cpus) $(on)

kvm:
	@go build -buildvcs=false -o .cache/bin/launch ./image/launch
	@.cache/bin/launch ./image/internal/kvmcheck $(if $(OUT),-o '$(OUT)') $(if $(T),-for '$(T)') -only '$(ONLY)'

kvm-emulated: packages
	$(call tier,kvm-emulated) $(verbose) $(if $(ONLY),-only '$(ONLY)')

screenshots:
	@go run ./image/internal/screenshots $(if $(FAILOVER),-failover) $(if $(ADDRESS),-host '$(ADDRESS)')

manual-images: packages
	go run ./image/gotest -vet=off $(native) -count=1 -timeout 1h -run '^TestScreenshots' -images '$(CURDIR)/appliance/manual/images'

sim:
	$(if $(if $(SEED),$(shell echo '$(SEED)' | grep -vx '[1-9][0-9]*'),$(KEEP)$(VARY)),$(error to play one history, give SEED=n with a number from 1 on))
	$(if $(shell echo '$(FROM)$(SEEDS)' | tr -d 0-9),$(error FROM and SEEDS are numbers))
	$(call tier,sim) $(verbose) $(if $(KIND),-sim.kind $(KIND)) $(if $(HOURS),-run TestNoFalse -sim.hours $(HOURS),$(if $(SEED),-run 'TestSeed$$' -sim.seed $(SEED) $(if $(KEEP),-sim.keep $(KEEP)) $(if $(VARY),-sim.vary $(VARY)) $(if $(SINGLE),-sim.single) $(if $(LONG),-sim.long) $(if $(SILICON),-sim.silicon) $(if $(SHUTDOWNS),-sim.shutdowns) $(if $(ROLLBACKS),-sim.rollbacks) $(if $(filter mirror,$(TARGET)),-sim.mirror),-sim.from $(or $(FROM),$(new-seed)) $(if $(SEEDS),-sim.seeds $(SEEDS))))

fuzz:
	go run ./image/fuzz -for $(or $(T),1h) -only '$(ONLY)'

mirror-proof:
	$(call tier,mirror-proof) $(verbose) $(only) -from $(or $(FROM),$(new-seed)) $(if $(SEEDS),-seeds $(SEEDS))

fences:
	$(call tier,fences) $(verbose) -mutations 5m

flips:
	$(call tier,flips) $(verbose) -tags $(tags),faultinject $(if $(N),-toyflips $(N)) -toyseed $(or $(SEED),$(new-seed))

soak: packages
	go run ./image/soak $(if $(RUNS),-runs $(RUNS)) $(if $(SEED),-seed $(SEED))

matrix: packages
	$(call tier,matrix) $(verbose) -cells '$(or $(CELLS),.)' $(if $(REST),-cells.rest) $(if $(FAILOVERS),-failovers $(FAILOVERS)) $(if $(LIGHT),-light) $(on)

soak-pair: soak-native soak-emulated

soak-native: packages
	$(call tier,soak-native) $(verbose) -failovers $(or $(NATIVE),1000) -seed $(or $(SEED),0) $(on)

soak-owners: packages
	$(side-by-side) $(call tier,soak-owners) $(verbose) $(or $(only),$(if $(TARGET),-run Owners)) -parallel 4 -draws $(or $(DRAWS),2000) -seed $(or $(SEED),0) $(if $(PAIRS),-pairs $(PAIRS)) $(on)

reference: packages
	$(call tier,reference) $(verbose) -reference '$(or $(CELLS),.)' $(if $(GIB),-gib $(GIB)) $(on)

soak-backups: packages
	$(call tier,soak-backups) $(verbose) -backups $(or $(BACKUPS),200) -seed $(or $(SEED),0)

# Debian has no MinIO, so it comes from conda-forge.
backup-servers: packages
	@test -x .cache/minio/bin/minio || micromamba create -y -q -p '$(CURDIR)/.cache/minio' -c conda-forge minio-server minio-client
	PATH='$(CURDIR)/.cache/minio/bin':"$$PATH" $(call tier,backup-servers) $(verbose)

vcsim:
	$(call tier,vcsim) $(verbose)

soak-emulated: packages
	$(call tier,soak-emulated) $(verbose) -failovers $(or $(FAILOVERS),25) $(if $(LIGHT),-light) $(on)

soak-postgres: packages
	$(call tier,soak-postgres) $(verbose) -failovers $(or $(FAILOVERS),25) $(on)

soak-netboot: packages
	$(call tier,soak-netboot) $(verbose)

soak-update: packages
	$(call tier,soak-update) $(verbose) $(only) -updates $(or $(CUTS),100) $(cpus)

lio: packages
	$(call tier,lio) $(verbose) $(if $(ONLY),-run 'TestLIO$$/($(ONLY))')

host: packages
	$(call tier,host) $(verbose) $(only)

guests: packages
	$(call tier,guests) $(verbose) $(only)

vmx: packages
	$(call tier,vmx) $(verbose) $(if $(ONLY),-run 'TestOnIntel$$/$(ONLY)',$(if $(TESTS),-run '$(TESTS)')) $(cpus)

torture: packages
ifdef STORM
	DUET_TEST_ARGS=-torture.storm=$(STORM) $(call tier,storm) $(verbose)
else
	DUET_TEST_ARGS=-torture.full $(call tier,torture) $(verbose) $(if $(PART),-torture.part=$(PART))
endif

bench: packages
ifdef PROFILE
	go run ./image/bench -profile $(PROFILE)
else ifdef AGAINST
	$(call tier,against) $(verbose) -against $(AGAINST) -rounds $(or $(ROUNDS),6)
else
	go test -run '^$$' -bench . -skip AtSize -benchmem ./hvd/event ./ftlink/session ./ftlink/wire ./hvd/iscsi ./hvd/internal/stamp
	$(MAKE) bench-sizes
	go run ./image/initiators
	go run ./image/bench
endif

bench-sizes: packages
	$(call tier,bench-sizes) -p 1 $(verbose)
	go test -p 1 -run '^$$' -bench 'AtSize|AtWireSpeed' -benchtime 1x -timeout 1h ./ftlink/session ./hvd/{backup,daemon,daemon/internal/monitor,driver,internal/checkpoint,internal/mirror,internal/smp,iscsi,machine,mem,vm}
	go test -run '^$$' -bench AtSize -benchtime 3x ./hvd/daemon/volumecmd
	$(MAKE) -o packages bench-pair

# The pair's volume is in memory: else this computer's fsync is all that is measured.
# Only root outside a user namespace may count system calls, so it makes the tests' network namespace itself.
as-root = $(shell unshare -n true 2>/dev/null && echo "-exec 'unshare -n env DUET_TEST_OFFLINE=1'")
bench-pair: packages
	TMPDIR=/dev/shm go test $(as-root) $(native) -run '^$$' -bench 'AtSize$(ONLY)' -benchtime 1x -timeout 1h $(ARGS)

image:
	go run ./image build -o $(or $(OUT),duet.img) -netboot $(basename $(or $(OUT),duet.img)).efi

bundle:
	go run ./image bundle $(if $(OUT),-o $(OUT))

release:
	go run ./image release $(if $(OUT),-o '$(OUT)')

kernel:
	image/kernel/build.sh

firmware: packages
	hvd/boot/ovmf/update.sh
	hvd/internal/seabios/update.sh

fmt:
	go run mvdan.cc/gofumpt -w $(parts)
