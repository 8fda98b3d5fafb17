name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    # The static program contains the glibc of this system, which must be 2.34 or later.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      RUSTUP_TOOLCHAIN: "1.100"
      # Ubuntu would take zstd, which Debian cannot unpack before version 12.
      DPKG_DEB_COMPRESSOR_TYPE: xz
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: deploy/packages/build
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages/
          if-no-files-found: error

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: docker build -f deploy/image/Dockerfile -t chronik --build-arg "SOURCE_COMMIT=${GITHUB_SHA::12}" .
      - run: docker save --output chronik-image.tar chronik
      - run: gzip chronik-image.tar
      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: chronik-image.tar.gz
          if-no-files-found: error

  # A job of its own, so that no build script of a dependency runs beside a token that can write.
  draft:
    needs: [packages, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          path: files
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." files/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
