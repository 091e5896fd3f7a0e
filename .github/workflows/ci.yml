name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the API check, lint and TestMixedVersions compare with released commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # .ci/run has its own caches
      - name: Prepare the runner
        run: |
          # Docker's build of containerd conflicts with the distribution's, which .ci/run installs.
          if dpkg -s containerd.io >/dev/null 2>&1; then sudo apt-get remove -y -qq containerd.io; fi
          # Ubuntu restricts the unprivileged user namespaces that the process runtime uses.
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          # Most tests run as uid 65534, which has to reach the checkout.
          chmod o+x "$HOME"
      - name: Run .ci/run
        run: sudo env "PATH=$PATH" bash .ci/run

  vulnerabilities:
    strategy:
      fail-fast: false
      matrix:
        module: [., s3backup]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          # The latest patch release. The version in go.mod is a minimum, whose standard library has vulnerabilities that are fixed.
          go-version: "1.26"
          check-latest: true
      - run: go install golang.org/x/vuln/cmd/govulncheck@v1.10.0
      - run: govulncheck ./...
        working-directory: ${{ matrix.module }}

  platforms:
    strategy:
      fail-fast: false
      matrix:
        include:
          - os: macos-15
            packages: ./examples/quickstart ./examples/websites ./examples/ci ./agent ./controller/controllertest/...
          - os: windows-2025
            packages: ./examples/ci ./agent ./controller/controllertest/...
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: go vet ./...
      - run: go test -skip ExploreBuiltIn ${{ matrix.packages }}
