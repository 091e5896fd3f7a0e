name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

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
        run: bash .ci/nightly --list | jq -Rrn '"list=\([inputs])"' >>"$GITHUB_OUTPUT"

  nightly:
    name: ${{ matrix.part }}
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.list) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # Some parts boot Debian's kernel or build images from Debian's packages. Their containers need a /var/tmp that is not an overlay.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init --cgroupns=host
      volumes:
        - /dev:/dev # loop devices appear while the tests run
        - /mnt:/var/tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # several parts compare with the last release
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install programs
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/install /opt/keelson
          echo /opt/keelson/bin >>"$GITHUB_PATH"
      - name: Run .ci/nightly
        env:
          PART: ${{ matrix.part }}
        run: bash .ci/nightly "$PART"
