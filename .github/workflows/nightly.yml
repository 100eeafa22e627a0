name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  parts:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        # The parts in one entry share a machine. The simulations add up their coverage in a file.
        parts:
          - dependencies
          - macos
          - dist
          - core nodes watches levels auth backup keyspaces more-nodes
          - planted scenarios
          - faults
          - differential go-client kubernetes-storage
          - fuzz
          - drills
          - foreign
          - kube
          - console
          - upgrade
          - processes
          - bench
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The upgrade test builds the released commits.
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: |
          for part in $PARTS; do
            sudo --preserve-env env "PATH=$PATH" cargo xtask nightly "$part"
          done
        env:
          PARTS: ${{ matrix.parts }}
