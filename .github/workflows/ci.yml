name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  # The compiler's profile in xtask fits only this version.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-go@v6
        with:
          go-version-file: testing/interop/matrix/go/go.mod
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # With it, xtask installs what the runner lacks, such as Maven 3.10.
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: .ci/run
      # `ci` passes if it cannot reach their database. This does not.
      - run: cargo xtask check advisories
        if: ${{ !cancelled() }}
