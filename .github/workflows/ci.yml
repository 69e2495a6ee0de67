name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:12
      # The tests make namespaces, taps and loop devices. --init reaps the processes that they kill.
      options: --privileged --init --shm-size=2g
    steps:
      - name: Install git and make
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # make check compares the API with the last release
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: .ci/run

  kvm:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      # A privileged container has the runner's /dev/kvm, and may make namespaces and taps.
      options: --privileged --init
    steps:
      - name: Install git and make
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make kvm
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: duet-host-test
          path: duet-host-test.json
