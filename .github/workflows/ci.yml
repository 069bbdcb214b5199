name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: npm test
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm test

  laptop:
    name: the README's commands on ${{ matrix.system }}
    strategy:
      fail-fast: false
      matrix:
        system: [windows-latest, macos-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm install
      - name: node examples/app.mjs
        shell: bash
        timeout-minutes: 2
        run: |
          node examples/app.mjs > example.log &
          until grep 'welcome, Ada' example.log; do kill -0 $!; sleep 1; done
          kill -KILL $!
      - run: npm run demo
        if: ${{ !cancelled() }}
      # PowerShell can drop the "--".
      - run: npm run bench -- jobs --seconds 5
        if: ${{ !cancelled() }}
        shell: bash
      - run: npm test
        if: ${{ !cancelled() }}

  check:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: gate
            command: .ci/run
          - name: packages
            command: npm run package
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # The gate installs Debian's packages.
      image: node:26-bookworm
      # The tests leave orphans for an init to reap, create namespaces, and start Chromium.
      options: --init --privileged --shm-size 1g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache/taskd-tests
            ~/.npm
          # Each entry in these folders has its own key, so any earlier copy can be used.
          key: ${{ matrix.name }}-${{ github.run_id }}
          restore-keys: ${{ matrix.name }}-
      - name: Let git clone the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory '*'
      - name: Install the languages
        run: |
          micromamba create -y -q -p "$RUNNER_TEMP/tools" --override-channels -c conda-forge \
            python=3.15 openjdk=25 maven go=1.27 kubernetes-helm
          echo "$RUNNER_TEMP/tools/bin" >> "$GITHUB_PATH"
      - run: ${{ matrix.command }}
