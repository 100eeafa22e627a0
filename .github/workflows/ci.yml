name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The upgrade test builds a released commit.
          persist-credentials: false
      - uses: ./.github/actions/tools
      # The end-to-end tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" QUORATE_CI_ALL=1 bash .ci/run
