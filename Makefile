# Targets for people. `make test` and `make demo` need Go and Debian packages, which they install when they run as root;
# otherwise they name them in one line. .github/CONTRIBUTING.md explains the tiers of tests.

SHELL := /bin/bash
parts := appliance ftlink hvd image

# Tests, tools and images are built with the same settings, so each package is compiled once, for all checkouts.
# DWARF would take a quarter of that time.
export CGO_ENABLED := 0
# The tests use the Go that a release is built with, and an installed Go of another version fetches it.
export GOTOOLCHAIN := go$(lastword $(shell sed -nE 's/^(go |toolchain go)//p' go.mod))
tags := netgo,osusergo
flags := -trimpath -tags=$(tags) -gcflags=all=-dwarf=false
export GOFLAGS := $(strip $(filter-out $(flags),$(shell go env GOFLAGS)) $(flags))

# The packages under $(2) whose source or tests match $(1).
matching = $(sort $(dir $(shell grep -rlE '$(1)' --include='*.go' --exclude-dir={testdata,node_modules} $(2))))
# Packages that start goroutines, in their tests or not.
starts := ^\s*go [a-z].*[({]|\.Go\(func|AfterFunc\(
concurrent = $(call matching,$(starts),$(parts:%=./%))
# Delays at mutexes find nothing in these: their long tests have one goroutine or run in a browser.
one-thread := %/monitor/alert/ %/monitor/history/ %/daemon/page/
overlay := -overlay .cache/delays/overlay.json
delayed = $(filter-out $(one-thread),$(call matching,$(starts)|"sync|synctest|httptest,./hvd/daemon))
# Under the race detector these start first, or they would end alone on one core.
longest := ./hvd/volume ./appliance/duet ./hvd/backup
raced = $(longest) $(delayed) $(filter-out %/boottest/ %/nativetest/ %/cputest/ %/sim/ ./hvd/daemon/%,$(concurrent))
native := ./image/internal/nativetest
page := hvd/daemon/page

# What the demo, the matrices and the soaks can have the volume on: pairlab.Targets. The first one is the usual.
targets := istgt lio lio-listed mirror
ifneq ($(filter demo matrix native-matrix reference soak-pair soak-native soak-owners,$(MAKECMDGOALS)),)
ifneq ($(filter-out $(targets),$(TARGET)),)
$(error there is no TARGET=$(TARGET); there are $(targets))
endif
endif
on := $(if $(TARGET),-target $(TARGET))
cpus := $(if $(CPUS),-cpus $(CPUS))
pairs := $(if $(PAIRS),-pairs $(PAIRS))
# The tiers that CI doesn't run.
long := native,hosts,cpu,nightly
# Its first flags choose tests by their tier and their file:Name; see image/tier. make check vets them.
gotest = go run ./image/gotest -name $@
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
# Huge pages save faults in the detector's shadow memory, but compaction could stall a native host.
huge-pages := GORACE="$$GORACE no_huge_pages_for_shadow=0"
# The cipher of bcrypt shares no memory, and the detector would make each password take seconds.
detector := -race -gcflags='golang.org/x/crypto/blowfish=-dwarf=false -race=false'
# The compiler and the linters otherwise spend much of their time on garbage collection.
fewer-collections := GOGC=400 GOMEMLIMIT=2GiB
# What emulated hosts need is judged by their progress: these limits only end what hangs.
brief := -vet=off -timeout 1h
emulated := -vet=off -p 1 -timeout 6h
verbose := -vet=off -v -count=1 -timeout 24h

# The tests that more than one row below has to name.
failovers := nativetest/.*:Test(Checkpoints|Failover)\b
matrices := nativetest/.*:Test(Matrix|ReferenceVM|Soak|OwnersAndFaults|MirrorPowerCut|MirrorCommitsWithoutFlush)\b
one-failover := boottest/.*:TestFailover\b
backup-faults := :Test(BackupsUnderFaults|BurstWithoutRoom|DeadHostLeavesNoScratch)\b
owners := :Test(OwnersAndFaults|ForgottenHotPageIsFound|JudgeFindsFaults)\b
beside-release := nativetest/.*:Test(Released|UpdateAndReturn|CLIMatchesRelease|CLIOnReleasedHosts)
at-size := :Test(LineAtSize|ImportLineAtSize|LargeSnapshotAtSize)\b
histories := ^hvd/sim/.*:Test(Seeds|SeedsOnSilicon|SameSeedSameHistory|Rollbacks|RollbacksWithFUA|LongOutages|OneFaultAtATime|MirrorLosesItsLeader)\b

# The table of targets that run tests: run.TARGET has its arguments for gotest, and before.TARGET
# what precedes that command. Released targets stay. image/TESTS.md describes each.
run.one              = -only '$(or $(TEST),$(error which one? For example: make one TEST=TestWatchdog))$$' $(verbose)
run.pure             = -tier pure $(brief) -p 6 ./...
run.web-ui           = -tier slow -only '^$(page)/' $(brief)
run.native-failovers = -only '$(failovers)' $(brief)
run.quick            = -only '$(one-failover)' $(emulated)
run.native           = -tier ci -only 'nativetest/|:TestNative' -except '$(failovers)|$(matrices)' $(brief) -p 1 -parallel 3
run.native-matrix    = -only '$(matrices)' $(brief) -v $(if $(CELLS)$(TARGET),-run 'TestMatrix$$') -cells '$(or $(CELLS),.)' $(pairs) $(cpus) $(on)
run.ci-hosts         = -tier ci -except 'nativetest/|:TestNative|$(one-failover)' $(emulated) -p 2 -parallel 16
run.native-released  = -only '$(beside-release)' $(brief) -parallel 3
run.native-mirror    = -tier native -only 'nativetest/|^hvd/internal/mirror/\w+:' -except '$(beside-release)|$(backup-faults)|$(owners)' $(brief) -p 1 -parallel 3
run.sim              = -only '$(histories)' $(verbose) $(sim-flags)
run.mirror-proof     = -tier native,nightly -only '^hvd/internal/mirror/core/' $(verbose) $(only) -from $(or $(FROM),$(new-seed)) $(if $(SEEDS),-seeds $(SEEDS))
run.fences           = -only ':TestRaceOnRealCores\b' $(verbose) -mutations 5m
run.flips            = -only ':TestToyFlips\b' $(verbose) -tags $(tags),faultinject $(if $(N),-toyflips $(N)) -toyseed $(or $(SEED),$(new-seed))
run.reference        = -only ':TestReferenceVM\b' $(verbose) -reference '$(or $(CELLS),.)' $(if $(GIB),-gib $(GIB)) $(on)
run.soak-native      = -only 'nativetest/.*:TestSoak\b' $(verbose) -failovers $(or $(NATIVE),1000) -seed $(or $(SEED),0) $(on)
run.soak-owners      = -only '$(owners)' $(verbose) $(or $(only),$(if $(TARGET),-run Owners)) -parallel 4 -draws $(or $(DRAWS),2000) -seed $(or $(SEED),0) $(pairs) $(on)
run.soak-backups     = -only '$(backup-faults)' $(verbose) -backups $(or $(BACKUPS),200) -seed $(or $(SEED),0)
run.backup-servers   = -only ':Test(Rclone|MinIORecipe)\b' $(verbose)
run.vcsim            = -only ':TestVcsim\b' $(verbose)
run.lio              = -only 'liotest/.*:TestLIO\b' $(verbose) $(if $(ONLY),-run 'TestLIO$$/($(ONLY))')
run.matrix           = -only 'boottest/.*:TestMatrix\b' $(verbose) -cells '$(or $(CELLS),.)' $(if $(REST),-cells.rest) $(if $(FAILOVERS),-failovers $(FAILOVERS)) $(if $(LIGHT),-light) $(on)
run.soak-emulated    = -only ':TestSoakPair\b' $(verbose) -failovers $(or $(FAILOVERS),25) $(if $(LIGHT),-light) $(on)
run.soak-postgres    = -only ':TestSoakPostgres\b' $(verbose) -failovers $(or $(FAILOVERS),25) $(on)
run.soak-netboot     = -only 'boottest/(install|netboot):' -tier $(long) $(verbose)
run.soak-update      = -only 'boottest/(released|update_\w+):' -tier $(long) $(verbose) $(only) -updates $(or $(CUTS),100) $(cpus)
run.host             = -only 'boottest/(firststart|guards|hotplug|localdisks|manual|mirror|perm|redefine|settings|typedaddress|unlike|upkeep|watchdog):' -tier $(long) $(verbose) $(only)
run.guests           = -only 'boottest/(guests\w*|checkpoints|crashes):' -tier $(long) $(verbose) $(only)
run.kvm-emulated     = -only ':TestOnStockKernel\b' $(verbose) $(if $(ONLY),-only '$(ONLY)')
run.vmx              = -only ':Test(OnIntel|OnAMD|PairOnIntel)\b' $(if $(ONLY)$(CPUS),-except '$(if $(ONLY),boottest,cputest)/') $(verbose) -p 1 $(if $(ONLY),-run 'TestOnIntel$$/$(ONLY)',$(if $(TESTS),-run '$(TESTS)') $(cpus))
run.torture          = -only 'cputest/.*:Test$(if $(STORM),Storm,FullTorture)\b' $(verbose) $(if $(PART),-torture.part=$(PART))
run.rest-in-host     = -only ':TestInHost\b' $(emulated) -count=1 $(if $(ONLY),-v -run 'TestInHost$$/$(ONLY)')
run.rest-pair        = -only 'boottest/failover:' -tier $(long) $(emulated) -count=1
run.rest-others      = -only 'boottest/(first|hosttest|networks|numa|pair|pairing|parted|soak|storage|update):|:Test(KVMFailureIsReported|PanicOutlastsFailover|MirrorByCLI|MoveByCLI)\b' -tier $(long) $(emulated) -count=1
run.rest-long        = -only '$(at-size)|^(hvd/(daemon|volume)/move|hvd/internal/spool/\w+|image/(release|(demo|disk|guest|kernel)/\w+)):' -tier $(long) $(emulated) -count=1
run.real-guest       = -only '^hvd/boot/' -tier $(long) $(brief) -count=1

before.native          = $(side-by-side)
before.native-matrix   = $(side-by-side)
before.native-released = $(side-by-side)
before.native-mirror   = $(side-by-side)
before.soak-owners     = $(side-by-side)
before.backup-servers  = PATH='$(CURDIR)/.cache/minio/bin':"$$PATH"
before.torture         = DUET_TEST_ARGS=-torture.$(if $(STORM),storm=$(STORM),full)
before.real-guest      = DUET_TEST_GUEST='$(CURDIR)/.cache/guest.img' DUET_TEST_KERNEL='$(CURDIR)/image/kernel/vmlinuz' \
	DUET_TEST_KERNELS='$(CURDIR)/.cache/boot' DUET_TEST_INITRD="$$(echo '$(CURDIR)'/.cache/boot/initrd.img-*)"

rows := $(patsubst run.%,%,$(filter run.%,$(.VARIABLES)))

.PHONY: $(rows) help help-all test test-ci native-and-matrix release-check nightly outdated workflows test-rest test-all check slow race race-build delays delays-overlay \
	rest-hosts nested packages test-packages minio guest-files demo kvm screenshots manual-images bench bench-sizes bench-pair \
	fuzz fuzz-briefly soak-pair soak kernel firmware image bundle release fmt
ifndef together
.NOTPARALLEL: # an emulated host needs a core for itself
endif

help:
	@echo 'make demo [KEEP=1]     a pair in QEMU whose hosts are killed under load; KEEP=1 leaves it running'
	@echo 'make demo KVM=1        the same on this processor, by nested virtualization'
	@echo 'make kvm [OUT=FILE]    tests checkpoints on this processor, and writes the report duet-host-test.json'
	@echo 'make test              after a change: pure tests, native failovers of both methods, an emulated failover'
	@echo 'make check             before a commit: linters, the API, the docs; it needs the git history. make fmt formats'
	@echo 'make test-ci           what CI adds: slow tests, the web UI, native pairs, the race detector, emulated hosts'
	@echo 'make release-check     before a release: each kind of test; it repeats only steps whose inputs have changed'
	@echo 'make nightly [T=8h]    the tests that don'"'"'t fit into that, beginning with those that have waited longest'
	@echo 'make one TEST=NAME     one test of any tier'
	@echo 'make release [OUT=DIR] what people download, in dist; make image or make bundle builds one of those files'
	@echo 'make help-all          all targets'

help-all: help
	@echo
	@echo 'image/TESTS.md describes the other targets and their variables:'
	@echo 'parts of CI     pure native-failovers quick slow web-ui native native-matrix native-and-matrix race delays ci-hosts'
	@echo 'without hosts   sim mirror-proof flips fences fuzz fuzz-briefly backup-servers vcsim outdated workflows'
	@echo 'native pairs    native-mirror native-released reference soak-native soak-owners soak-backups'
	@echo 'emulated hosts  lio host guests matrix soak-emulated soak-postgres soak-netboot soak-update kvm-emulated'
	@echo 'the CPU         rest-in-host torture vmx soak'
	@echo 'several         test-all test-rest nested soak-pair rest-hosts rest-pair rest-others rest-long real-guest'
	@echo 'benchmarks      bench bench-sizes bench-pair'
	@echo 'tools           packages screenshots manual-images kernel firmware'

$(rows):
	$(before.$@) $(gotest) $(run.$@)

# What the rows need first. The simulators need no packages, and make test needs fewer.
of-test := pure native-failovers quick
$(of-test): test-packages
$(filter-out $(of-test) sim mirror-proof fences flips vcsim,$(rows)): packages
native: native-failovers
backup-servers: minio
real-guest: guest-files
rest-long: real-guest

test: test-packages
	@$(summary) $(MAKE) $(all-of) -o test-packages $(of-test)

test-ci: packages
	@$(summary) $(MAKE) $(all-of) -o packages -o native-failovers slow native-and-matrix race ci-hosts repeated=pure meanwhile=race-build

# Both mostly wait for timeouts, so together they need little longer than one of them.
native-and-matrix: packages native-failovers
	@$(MAKE) $(all-of) -j3 together=1 -o packages -o native-failovers native native-matrix $(meanwhile)

# The pattern goes through the environment, so that neither make nor the shell changes it.
release-check nightly: export DUET_STEPS := $(value ONLY)

release-check: packages
	@go run ./image/internal/releasecheck -only "$$DUET_STEPS" .ci/release-steps

nightly: packages
	@go run ./image/internal/releasecheck -nightly '$(or $(T),8h)' -only "$$DUET_STEPS" .ci/release-steps

test-all: check test test-rest

test-rest: test-ci fuzz-briefly rest-long rest-hosts

nested: quick ci-hosts rest-long rest-hosts

rest-hosts: rest-pair rest-in-host rest-others

soak-pair: soak-native soak-emulated

check:
	@command -v npm >/dev/null || { echo "make check needs Node.js 26 with npm, from https://nodejs.org"; exit 1; }
	@go run ./image packages -for check
	go run ./image/internal/apicheck
	@files=$$(go run mvdan.cc/gofumpt -l $(parts)) && test -z "$$files" || { echo "not formatted (make fmt does it):" $$files; exit 1; }
	$(fewer-collections) go vet ./...
	$(fewer-collections) go run honnef.co/go/tools/cmd/staticcheck ./...
	@cd $(page) && { test node_modules/.package-lock.json -nt package-lock.json || npm ci --no-audit --no-fund; }
	$(gotest) -tier check $(brief) -count=1

# The web UI's tests are in the same run, since many slow tests only wait while the browser computes.
slow: packages
	$(gotest) -tier slow -except ':TestToyFlips\b' $(brief) -p 6
	$(gotest) -only ':TestToyFlips\b' $(brief) -tags $(tags),faultinject

race: packages delays-overlay
	@CGO_ENABLED=1 $(huge-pages) $(gotest) -tier $(repeated) $(brief) -p 4 $(detector) -short $(overlay) $(raced)
	CGO_ENABLED=1 $(gotest) -only '^hvd/sim/.*:TestSeeds\b' $(brief) $(detector) -sim.seeds 50 # a history has one thread
	$(side-by-side) CGO_ENABLED=1 $(gotest) -only '$(failovers)|nativetest/.*:Test(BusyGuest|Matrix)\b' $(brief) \
		$(detector) -pairs 2 -cells '^(seeding|switching-over):(process|link)'

# Compiles what make race needs, but only while a core is idle, so it can run beside other tests.
when-idle := CGO_ENABLED=1 $(fewer-collections) chrt --idle 0 go list -export
race-build: delays-overlay
	@$(when-idle) -test $(detector) $(overlay) $(raced) >/dev/null
	@$(when-idle) -test $(detector) ./hvd/sim $(native) >/dev/null
	@$(when-idle) -race ./image/internal/native/host >/dev/null

delays: packages delays-overlay
	$(gotest) -tier $(repeated) $(brief) -count=1 -short $(overlay) $(delayed)

delays-overlay:
	go run ./image/internal/delays .cache/delays hvd/daemon

guest-files: packages
	rm -rf .cache/guest.img .cache/boot && go run ./image guest .cache/guest.img
	PATH="$$PATH:/usr/sbin" debugfs -R 'rdump /boot .cache' .cache/guest.img

# Debian has no MinIO, so it comes from conda-forge.
minio:
	@test -x .cache/minio/bin/minio || micromamba create -y -q -p '$(CURDIR)/.cache/minio' -c conda-forge minio-server minio-client

# Its result depends on the day. With the date in its command, the release check repeats it.
outdated:
	go run ./image/internal/outdated -offline # $(shell date +%F)

workflows:
	@test -x .cache/actionlint/bin/actionlint || micromamba create -y -q -p '$(CURDIR)/.cache/actionlint' -c conda-forge actionlint
	.cache/actionlint/bin/actionlint .github/workflows/*.yml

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

screenshots:
	@go run ./image/internal/screenshots $(if $(FAILOVER),-failover) $(if $(ADDRESS),-host '$(ADDRESS)')

manual-images: packages
	go run ./image/gotest -vet=off $(native) -count=1 -timeout 1h -run '^TestScreenshots' -images '$(CURDIR)/appliance/manual/images'

sim-flags = $(if $(if $(SEED),$(shell echo '$(SEED)' | grep -vx '[1-9][0-9]*'),$(KEEP)$(VARY)),$(error to play one history, give SEED=n with a number from 1 on)) \
	$(if $(shell echo '$(FROM)$(SEEDS)' | tr -d 0-9),$(error FROM and SEEDS are numbers)) \
	$(if $(KIND),-sim.kind $(KIND)) $(if $(HOURS),-run TestNoFalse -sim.hours $(HOURS),$(if $(SEED),-run 'TestSeed$$' -sim.seed $(SEED) $(if $(KEEP),-sim.keep $(KEEP)) $(if $(VARY),-sim.vary $(VARY)) $(if $(SINGLE),-sim.single) $(if $(LONG),-sim.long) $(if $(SILICON),-sim.silicon) $(if $(SHUTDOWNS),-sim.shutdowns) $(if $(ROLLBACKS),-sim.rollbacks) $(if $(filter mirror,$(TARGET)),-sim.mirror),-sim.from $(or $(FROM),$(new-seed)) $(if $(SEEDS),-sim.seeds $(SEEDS))))

fuzz:
	go run ./image/fuzz -for $(or $(T),1h) -only '$(ONLY)'

soak: packages
	go run ./image/soak $(if $(WORKLOAD),-workload '$(WORKLOAD)') $(if $(COUNT),-count) $(if $(RUNS),-runs $(RUNS)) $(if $(SEED),-seed $(SEED))

bench: packages
ifdef PROFILE
	go run ./image/bench -profile $(PROFILE)
else ifdef AGAINST
	$(gotest) -only ':TestFailoverAgainst\b' $(verbose) -against $(AGAINST) -rounds $(or $(ROUNDS),6)
else
	go test -run '^$$' -bench . -skip AtSize -benchmem ./hvd/event ./ftlink/session ./ftlink/wire ./hvd/iscsi ./hvd/internal/stamp
	$(MAKE) bench-sizes
	go run ./image/initiators
	go run ./image/bench
endif

bench-sizes: packages
	$(gotest) -only '$(at-size)|:Test(ScatteredWrites|StreamOfWrites|ZeroThin(Commands|InPieces)|TgtZeroThin|ResyncsAreSmallWhileTheyOccur|SeedAtWireSpeed)\b' -p 1 $(verbose)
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
