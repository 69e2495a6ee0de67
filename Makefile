# Targets for people. `make test` and `make demo` need Go and Debian packages, which they install when they run as root;
# otherwise they name them in one line.

SHELL := /bin/bash
parts := appliance ftlink hvd image

# `make test` is what a contributor waits for, `make test-rest` is all the rest: together they run each test once, and a test of
# image/rules checks that. quick are the tests of image/boottest that make test runs: a boot, a record with its replay, and a pair
# that survives a death. long are the tests of other packages that it leaves out: they pack images, or start emulated hosts, too.
quick := TestDirectBoot$$|TestInHost/hvd/vm_TestEarlyReplay.$$|TestFailover$$
long := TestDemoStays$$|TestDemoInterrupted$$|TestInQEMU$$|TestReproducible$$|TestBuild$$|TestGuestObeysButton$$|TestFirstBuildInterrupted$$
# What demo, matrix and soak-pair can have the volume on: pairlab.Targets. The first one is the usual.
targets := istgt lio lio-listed
ifneq ($(filter demo matrix soak-pair,$(MAKECMDGOALS)),)
ifneq ($(filter-out $(targets),$(TARGET)),)
$(error there is no TARGET=$(TARGET); there are $(targets))
endif
endif
on := $(if $(TARGET),-target $(TARGET))
gotest := go run ./image/gotest -count=1
# What emulated hosts need is judged by their progress: this limit only ends what hangs.
hosts := -p 1 -timeout 6h

.PHONY: help test test-rest test-all rest-long rest-hosts check pure quick nested packages demo bench fuzz fuzz-briefly sim flips matrix soak-pair soak-netboot soak-update soak lio host guests vmx torture kernel firmware image bundle fmt
.NOTPARALLEL: # an emulated host needs a core for itself

help:
	@echo 'make test             before a commit: check, pure, fuzz-briefly, and quick'
	@echo 'make test-rest        all the tests that make test leaves out: half an hour'
	@echo 'make test-all         every test, once: make test, and then make test-rest'
	@echo 'make check            formatting, go vet, staticcheck, apidiff against the last release'
	@echo 'make pure             the tests that start no emulated hosts'
	@echo 'make fuzz-briefly     each parser of foreign bytes for two seconds'
	@echo 'make quick            in emulated hosts: a boot, a record with its replay, and a pair one of whose hosts is killed'
	@echo 'make nested           all tests of image, and so all in emulated hosts, one after the other'
	@echo 'make demo [SEED=n] [KEEP=1]   a pair in QEMU whose hosts are killed under load; PROCESSORS=n gives each of them n'
	@echo 'make sim [SEEDS=n]    seeded histories of a simulated pair; SEED=n [VARY=n KEEP=steps] plays one, with a trace;'
	@echo '                      HOURS=1000 plays heartbeats that come late, and wants no suspicion'
	@echo 'make fuzz [T=1h] [ONLY=regexp]   all parsers of foreign bytes, which share that time'
	@echo 'make flips [N=n] [SEED=s]    bits flipped in a simulated secondary: each found, or dead, and repaired'
	@echo 'make matrix [CELLS=regexp]   everything that can break on a pair, one thing after another (an hour)'
	@echo 'make soak-pair [FAILOVERS=n] one guest that changes hosts again and again, and what the hosts use meanwhile'
	@echo '                      LIGHT=1: both seed sooner, for a slow computer; make matrix takes FAILOVERS=n, too;'
	@echo '                      TARGET=lio: the volume of these three is on Linux'"'"'s own target in the place of istgt;'
	@echo '                      TARGET=lio-listed: which lets in the names of the two hosts and of no VM'
	@echo 'make soak-netboot     new servers booted by PXE, HTTP and proxy DHCP, and from all kinds of disks'
	@echo 'make soak-update [CUTS=n]    updates of an emulated host whose power fails, and one of a pair whose guest is in use'
	@echo 'make soak [RUNS=n] [SEED=s]   record and replay unmodified guests at work until something differs'
	@echo 'make lio              the initiator on Linux'"'"'s own target: connections cut everywhere, restarts, late writes,'
	@echo '                      64 VMs fenced at once, a full and a slow disk; then some of it on a newer kernel'
	@echo 'make host             the way of the manual from two new disks to a protected guest; a host whose daemon hangs,'
	@echo '                      hosts whose /perm is full or damaged, a pair that doesn'"'"'t fit, a changed definition;'
	@echo '                      guests that fail at boot, hang, and start in their order after a power cut;'
	@echo '                      an intruder in a jail, a hostile guest, and a host that runs out of everything'
	@echo 'make guests [ONLY=regexp]    guests with UEFI and boot loaders of their own: replayed, protected, and used at their screens'
	@echo 'make vmx [ONLY=regexp]       the tests that need KVM, and a pair, on Intel'"'"'s processor in Bochs; some on AMD'"'"'s (hours)'
	@echo 'make torture [PART=n/m]       inputs at every exit, trap and instruction of a small guest, replayed: an hour,'
	@echo '                      or one of m parts, which together are the whole; STORM=20m tries fewer, under many interrupts of the host'
	@echo 'make bench            benchmarks: log, link and iSCSI here, iSCSI against Linux, a guest in an emulated host by instructions;'
	@echo '                      PROFILE=file writes where hvd spends them while it records;'
	@echo '                      AGAINST=commit [ROUNDS=n] compares failovers with those of that commit, on one pair'
	@echo 'make image [OUT=FILE] the disk image of all hosts, duet.img, and duet.efi, the same for network boot'
	@echo 'make bundle [OUT=FILE]        the same as a signed update, duet.gaf; appliance/manual/updates.md tells how to make its keys'
	@echo 'make kernel           rebuild image/kernel/vmlinuz'
	@echo 'make firmware         take the guests'"'"' UEFI firmware anew from Debian'"'"'s package ovmf'
	@echo 'make fmt              format all sources'

test: packages check pure fuzz-briefly quick

test-all: test test-rest

# Two targets, so that make --keep-going runs the second one also when the first one fails.
test-rest: packages rest-long rest-hosts

rest-long:
	DUET_TEST_GUEST_BUILD=1 $(gotest) $(hosts) -run '$(long)' ./image/...

rest-hosts:
	$(gotest) $(hosts) -skip '$(quick)' ./image/boottest

check:
	@files=$$(go tool gofumpt -l $(parts)) && test -z "$$files" || { echo "not formatted (make fmt does it):" $$files; exit 1; }
	go vet ./...
	go tool staticcheck ./...
	go run ./image/internal/apicheck

pure:
	$(gotest) -timeout 1h -skip '$(long)' ./appliance/... ./ftlink/... ./hvd/... $$(go list ./image/... | grep -v /boottest)
	$(gotest) -timeout 1h -tags faultinject -run 'TestToyFlips$$' ./hvd/machine

fuzz-briefly:
	go run ./image/fuzz -each 2s

quick: packages
	$(gotest) $(hosts) -run '$(quick)' ./image/boottest

nested: packages
	DUET_TEST_GUEST_BUILD=1 $(gotest) $(hosts) ./image/...

packages:
	@go run ./image packages

demo:
	@CGO_ENABLED=0 go build -trimpath -buildvcs=false -o .cache/bin/launch ./image/launch
	@.cache/bin/launch ./image/demo $(if $(SEED),-seed $(SEED)) $(if $(KEEP),-keep) $(if $(PROCESSORS),-processors $(PROCESSORS)) $(on)

sim:
	go test -count=1 -timeout 24h -v ./hvd/sim $(if $(HOURS),-run TestNoFalse -sim.hours $(HOURS),$(if $(SEED),-run 'TestSeed$$' -sim.seed $(SEED) $(if $(KEEP),-sim.keep $(KEEP)) $(if $(VARY),-sim.vary $(VARY)) $(if $(SINGLE),-sim.single) $(if $(LONG),-sim.long) $(if $(SILICON),-sim.silicon),-run 'TestSeeds|TestLong|TestOneFault|TestSame' $(if $(SEEDS),-sim.seeds $(SEEDS))))

fuzz:
	go run ./image/fuzz -for $(or $(T),1h) -only '$(ONLY)'

flips:
	go test -count=1 -timeout 24h -v -tags faultinject -run TestToyFlips ./hvd/machine $(if $(N),-toyflips $(N)) $(if $(SEED),-toyseed $(SEED))

soak:
	go run ./image/soak $(if $(RUNS),-runs $(RUNS)) $(if $(SEED),-seed $(SEED))

matrix: packages
	go test -count=1 -timeout 24h -v -run 'TestMatrix$$' ./image/boottest -cells '$(or $(CELLS),.)' $(if $(FAILOVERS),-failovers $(FAILOVERS)) $(if $(LIGHT),-light) $(on)

soak-pair: packages
	go test -count=1 -timeout 24h -v -run 'Test(SoakPair|MixedRoles)$$' ./image/boottest -failovers $(or $(FAILOVERS),100) $(if $(LIGHT),-light) $(on)

soak-netboot: packages
	go test -count=1 -timeout 1h -v -run 'TestNetboot|TestInstall|TestDisks' ./image/boottest -netboot.long

soak-update: packages
	go test -count=1 -timeout 24h -v -run 'Test(Update(Pair|Cuts|Aside|Hangs|Sick)|ReleasedPartner)$$' ./image/boottest -updates $(or $(CUTS),100)

lio: packages
	go test -count=1 -timeout 24h -v -run 'TestLIO$$' ./image/boottest -lio.all

host: packages
	go test -count=1 -timeout 24h -v -run 'TestWatchdog$$|TestGuards$$|TestUnlikeHosts$$|TestRedefine$$|TestUpkeep$$|TestManual$$|Test(Full|Damaged)Perm$$' ./image/boottest -host

guests: packages
	go test -count=1 -timeout 24h -v -run '$(or $(ONLY),TestGuest)' ./image/boottest -guests

vmx: packages
	go test -count=1 -timeout 24h -v -run '$(if $(ONLY),TestOnIntel$$/$(ONLY),TestOnIntel$$|TestPairOnIntel$$|TestOnAMD$$)' ./image/boottest -vmx

torture:
ifdef STORM
	DUET_TEST_ARGS=-torture.storm=$(STORM) go test -count=1 -timeout 24h -v -run 'TestStorm$$' ./image/boottest -storm
else
	DUET_TEST_ARGS='-torture.full $(if $(PART),-torture.part=$(PART))' go test -count=1 -timeout 24h -v -run TestInHost/hvd/torture ./image/boottest
endif

bench:
ifdef PROFILE
	go run ./image/bench -profile $(PROFILE)
else ifdef AGAINST
	go test -count=1 -timeout 24h -v -run 'TestFailoverAgainst$$' ./image/boottest -against $(AGAINST) -rounds $(or $(ROUNDS),6)
else
	go test -run '^$$' -bench . -benchmem ./hvd/event ./ftlink/session ./ftlink/wire ./hvd/iscsi
	go run ./image/initiators
	go run ./image/bench
endif

image:
	go run ./image build -o $(or $(OUT),duet.img) -netboot $(basename $(or $(OUT),duet.img)).efi

bundle:
	go run ./image bundle $(if $(OUT),-o $(OUT))

kernel:
	image/kernel/build.sh

firmware: packages
	hvd/boot/ovmf/update.sh

fmt:
	go tool gofumpt -w $(parts)
