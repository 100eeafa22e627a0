# A tag such as v0.4.0 runs both lists of checks. If they pass, it publishes the images and drafts a release.
# The repository needs the variables IMAGE and REGISTRY_USER, and the secret REGISTRY_PASSWORD.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  IMAGE: ${{ vars.IMAGE }} # The registry's host and the repository, without a tag.
  REGISTRY_USER: ${{ vars.REGISTRY_USER }}
  PROGRAM: target/dist-staging/quorate # The binary that `cargo xtask dist` has optimized.
jobs:
  ci:
    uses: ./.github/workflows/ci.yml
  release-checks:
    uses: ./.github/workflows/release-checks.yml
  build:
    needs: [ci, release-checks] # This job pushes images, so it waits for both lists.
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The check installs from this clone.
          persist-credentials: false
      - uses: ./.github/actions/tools
      - name: Check that the tag is the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # The check of name lookups needs a user namespace.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Each run trains a different binary, so the one that is published gets the checks again.
      - run: cargo xtask release-checks dist
      - run: cargo xtask krew --program "$PROGRAM" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - name: Push the image
        run: |
          name="$IMAGE:${GITHUB_REF_NAME#v}-$ARCH"
          cargo xtask image --program "$PROGRAM" --name "$name" --output target/image.tar
          docker load --input target/image.tar
          docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$PASSWORD"
          docker push "$name"
        env:
          ARCH: ${{ matrix.arch }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: cp target/krew/*.tar.gz target/krew/quorate.yaml target/dist
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.arch }}
          path: target/dist
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
      - name: Push the image for both architectures
        run: |
          name="$IMAGE:${GITHUB_REF_NAME#v}"
          docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$PASSWORD"
          docker buildx imagetools create --tag "$name" "$name-amd64" "$name-arm64"
        env:
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - name: Draft the release
        run: |
          sed -n '/- selector:/,$p' arm64/quorate.yaml >>amd64/quorate.yaml
          cp --update=none arm64/* amd64
          cd amd64
          rm SHA256SUMS
          sha256sum -- * >../SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." ./* ../SHA256SUMS
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
