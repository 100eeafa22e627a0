name: Install the tools
description: Installs Go and micromamba. The runner has rustup, and the checks install the rest.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: "1.26"
        cache: false
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
        init-shell: none
    - run: rustup toolchain install
      shell: bash
