# Runs .ci/run for pull requests and the branch main, and the release suite too for a version tag.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      # .ci/install needs root and the packages of Debian 12, which include Redis 7.
      image: node:26-bookworm
      # The tests create network namespaces, mount small disks, leave orphaned processes for init
      # to reap, and open many connections.
      options: --privileged --init --ulimit nofile=65536:65536
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root own the checkout, because git refuses the repository of another user
        run: chown -R root:root .
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: bash .ci/run
        timeout-minutes: 60
        env:
          # The run includes the mutants of the files that have changed since this commit.
          TEST_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      - if: github.ref_type == 'tag'
        run: bash .ci/run release
