# Runs the README's commands and both packages' tests on Linux and macOS. This workflow is linted,
# but has not run on GitHub.
name: test

on:
  push:
    branches: ["**"]

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.part }} on ${{ matrix.os }}
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
        part: [command, rust, python, node]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 120
    defaults:
      run:
        shell: bash
    env:
      # These two save disk space.
      CARGO_INCREMENTAL: "0"
      CARGO_PROFILE_DEV_DEBUG: "false"
      RUSTUP_TOOLCHAIN: stable
      # The default of macOS leaves little room in the path of a Unix socket.
      TMPDIR: /tmp
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: latest
      - uses: actions/setup-python@v6
        with:
          python-version: 3.x
      - run: rustup toolchain install stable --profile minimal --no-self-update

      - name: Start a cluster and use it
        if: matrix.part == 'command'
        run: |
          cargo build --locked --release
          cargo run --release -- dev > dev.log 2>&1 &
          dev=$!
          trap 'cat dev.log' EXIT
          for _ in $(seq 120); do
            if grep -qF 'ready.' dev.log; then break; fi
            sleep 1
          done
          target/release/ring kv put greeting hello
          test "$(target/release/ring kv get greeting)" = hello
          kill "$dev"
          wait "$dev"

      - name: Test the workspace, with the chaos suites
        if: matrix.part == 'rust'
        run: cargo test --locked --workspace --no-fail-fast

      - name: Build the library and the programs that the packages' tests need
        if: matrix.part == 'python' || matrix.part == 'node'
        run: |
          cargo build --locked --workspace --exclude sim --lib --bins
          echo "RING_LIB_DIR=$PWD/target/debug" >> "$GITHUB_ENV"
          echo "RING_INCLUDE_DIR=$PWD/include" >> "$GITHUB_ENV"
      - name: Test the Python package
        if: matrix.part == 'python'
        working-directory: bindings/python
        run: |
          python -m pip install '.[test]'
          python -m pytest --quiet
      - name: Test the Node.js package
        if: matrix.part == 'node'
        working-directory: bindings/node
        run: |
          node build.js
          npm test

  # `.ci/run deny` checks the rest of deny.toml. The database of advisories needs the network.
  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          arguments: --workspace --locked
          command: check advisories
