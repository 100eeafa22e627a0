# Runs the release list every night and before each release, on one machine for each line of its --list.
name: Release checks
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - id: list
        run: |
          parts=$(cargo xtask release-checks --list)
          echo "parts=$(jq --compact-output --raw-input --null-input '[inputs]' <<<"$parts")" >>"$GITHUB_OUTPUT"
  parts:
    needs: list
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The upgrade tests build the released commits.
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: |
          read -ra parts <<<"$PART"
          sudo --preserve-env env "PATH=$PATH" cargo xtask release-checks "${parts[@]}"
        env:
          PART: ${{ matrix.part }}
