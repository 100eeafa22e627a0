name: Install the tools
description: Installs Go and micromamba. The runner has rustup, and the checks install the rest.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
        init-shell: none
    - run: rustup toolchain install
      shell: bash
