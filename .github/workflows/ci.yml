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
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      list: ${{ steps.list.outputs.list }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: bash .ci/run --list | grep -vx skips | jq -Rrn '"list=\([inputs])"' >>"$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.list) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the API check, lint and TestMixedVersions compare with the last release
          persist-credentials: false
      - uses: ./.github/actions/part
        with:
          part: ${{ matrix.part }}
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: outcomes-${{ matrix.part }}
          path: /tmp/outcomes
          overwrite: true
          retention-days: 7

  # It audits the skipped tests of all parts, and fails if any part has. So it is the one check that a branch needs to require.
  ci:
    needs: part
    if: ${{ always() }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the API check, lint and TestMixedVersions compare with the last release
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          pattern: outcomes-*
          path: /tmp/outcomes
      - uses: ./.github/actions/part
        with:
          part: skips
      - name: Require all parts
        run: test "${{ needs.part.result }}" = success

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
          go-version: "1.27"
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
            packages: ./examples/ci ./agent ./controller/controllertest/... ./internal/files ./internal/unit/proctree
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
