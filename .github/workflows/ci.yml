name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The checks of the chart read the released commits.
          persist-credentials: false
      - uses: ./.github/actions/tools
      # The end-to-end tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/run
