# A tag vVERSION publishes what docs/internals/publishing.md describes.
name: release
on:
  push: {tags: ["v*"]}

permissions: {contents: read}

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: packaging/release check "$GITHUB_REF_NAME"

  test:
    needs: check
    uses: ./.github/workflows/all.yml

  dist:
    needs: check
    strategy:
      matrix:
        # The oldest system here, because a program runs with the glibc that it was built with, and with newer ones.
        machine: [ubuntu-22.04, ubuntu-22.04-arm]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
      - run: make dist
      # The release has one list of checksums. Each archive and package has its own list of libraries.
      - run: rm dist/SHA256SUMS
      - if: runner.arch == 'ARM64'
        run: rm dist/LICENSES.txt
      - uses: actions/upload-artifact@v4
        with: {name: "dist-${{ matrix.machine }}", path: dist}

  libraries:
    needs: check
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "25"
          gpg-private-key: ${{ secrets.GPG_PRIVATE_KEY }}
      - run: packaging/libraries dist
      - run: make crates && cp ~/.cache/thalweg/target/package/*.crate dist
      - uses: actions/upload-artifact@v4
        with: {name: dist-libraries, path: dist}

  publish:
    needs: [test, dist, libraries]
    runs-on: ubuntu-24.04
    permissions: {contents: write, packages: write}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: {path: dist, merge-multiple: true}
      - run: cd dist && sha256sum -- * > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/*
        env: {GH_TOKEN: "${{ github.token }}"}
      - run: packaging/release publish dist
        env:
          IMAGE_USER: ${{ secrets.IMAGE_USER || github.actor }}
          IMAGE_TOKEN: ${{ secrets.IMAGE_TOKEN || github.token }}
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
          PYPI_TOKEN: ${{ secrets.PYPI_TOKEN }}
          MAVEN_TOKEN: ${{ secrets.MAVEN_TOKEN }}
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
