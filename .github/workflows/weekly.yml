name: Weekly

# A failure here means that a release may be due: see SECURITY.md.
on:
  schedule:
    - cron: "17 5 * * 3"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  security:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: debian:12 # its package lists have the kernel's source
    env:
      CGO_ENABLED: "0"
    steps:
      - name: Install git, and fetch the package lists
        run: |
          apt-get update --error-on=any
          apt-get install -y --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod # from v6 on, a toolchain line goes before the go line
      - name: Known vulnerabilities in the programs of a release
        run: >-
          go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -tags gokrazy,netgo,osusergo
          ./appliance/... ./ftlink/... ./hvd/...
          github.com/gokrazy/gokrazy/cmd/heartbeat github.com/gokrazy/gokrazy/cmd/randomd
      - name: Newer kernel, Go or CA list
        if: ${{ !cancelled() }}
        run: go run ./image/internal/outdated
