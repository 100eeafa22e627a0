# A tag such as v0.4.0 runs both lists of checks. If they pass, it pushes the image and drafts a release.
# The repository needs the variables IMAGE and REGISTRY_USER, and the secret REGISTRY_PASSWORD.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/ci.yml
  release-checks:
    uses: ./.github/workflows/release-checks.yml
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The check installs from this clone.
          persist-credentials: false
      - name: Check that the tag is the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: ./.github/actions/tools
      # The checks need user namespaces, which Ubuntu restricts.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Each run trains a different binary, so the one that is published gets the checks again.
      - run: cargo xtask release-checks dist
      - uses: actions/upload-artifact@v6
        with:
          name: dist-${{ matrix.runner }}
          path: target/dist
  publish:
    needs: [ci, release-checks, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      IMAGE: ${{ vars.IMAGE }} # The registry's host and the repository, without a tag.
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: actions/download-artifact@v7
        with:
          path: target/artifacts
      - run: docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$PASSWORD"
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: cargo xtask publish --image "$IMAGE" --url "$URL" target/artifacts/*
        env:
          URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." target/publish/*
        env:
          GH_TOKEN: ${{ github.token }}
