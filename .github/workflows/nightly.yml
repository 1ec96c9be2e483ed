name: nightly

on:
  schedule:
    - cron: 17 1 * * *
  workflow_dispatch:

permissions:
  contents: read

env:
  # The compiler's profile in xtask fits only this version.
  RUSTUP_TOOLCHAIN: 1.100.1
  OPEN_FAILURES: testing/releases/open-failures.jsonl
  KEPT_FAILURES: target/xtask/results/open-failures.jsonl

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # Some parts compare with the last release.
          fetch-depth: 0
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
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt,llvm-tools
      # With the earlier results, each night continues with the parts that have waited longest.
      - uses: actions/cache/restore@v4
        with:
          path: target/xtask/results
          key: nightly-${{ github.run_id }}
          restore-keys: nightly-
      # This job cannot commit, so the cache carries its open failures until their seeds have passed.
      - run: |
          mkdir -p target/xtask/results
          touch "$KEPT_FAILURES"
          sort --unique --output "$OPEN_FAILURES" "$OPEN_FAILURES" "$KEPT_FAILURES"
      # Power cuts, network namespaces and containers need root.
      - run: sudo --preserve-env env "PATH=$PATH" cargo xtask nightly --effort 0.3 --minutes 180
      - run: cp "$OPEN_FAILURES" "$KEPT_FAILURES"
        if: always()
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: target/xtask/results
          key: nightly-${{ github.run_id }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: nightly
          path: |
            target/reports
            target/xtask/results
