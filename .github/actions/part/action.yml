name: Run a part of .ci/run
description: Prepares the runner, and runs one part with the build cache of an earlier run on main.
inputs:
  part:
    description: One of the names that .ci/run --list prints.
    required: true
runs:
  using: composite
  steps:
    - id: go
      uses: actions/setup-go@v6
      with:
        go-version-file: go.mod
        cache: false # the parts compile different code, so each has a cache of its own
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - id: cache
      uses: actions/cache/restore@v4
      with:
        path: /tmp/go-cache/build
        key: go-${{ inputs.part }}-${{ steps.go.outputs.go-version }}-${{ hashFiles('**/go.sum', '.ci/run') }}
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - name: Prepare the runner
      shell: bash
      run: |
        # Docker's build of containerd conflicts with the distribution's, which .ci/run installs.
        if dpkg -s containerd.io >/dev/null 2>&1; then sudo apt-get remove -y -qq containerd.io; fi
        # Ubuntu restricts the unprivileged user namespaces that the process runtime uses.
        sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
        # Most tests run as uid 65534, which has to reach the checkout.
        chmod o+x "$HOME"
    - name: Run .ci/run
      shell: bash
      env:
        PART: ${{ inputs.part }}
      run: sudo env "PATH=$PATH" CI_CACHE=/tmp/go-cache CI_OUTCOMES=/tmp/outcomes bash .ci/run "$PART"
    # A cache is saved once for each set of dependencies. Adding to it at each commit would soon exceed the repository's quota.
    - if: ${{ github.ref == 'refs/heads/main' && steps.cache.outputs.cache-hit != 'true' }}
      uses: actions/cache/save@v4
      with:
        path: /tmp/go-cache/build
        key: ${{ steps.cache.outputs.cache-primary-key }}
