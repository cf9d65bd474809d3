# Runs the steps of .ci/run in parallel pieces on both processors, and the tests of the main features on PostgreSQL 19.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.runner }}, ${{ matrix.step }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        step:
          - npm test
          - npm test -- --tier=second:1/4
          - npm test -- --tier=second:2/4
          - npm test -- --tier=second:3/4
          - npm test -- --tier=second:4/4
          - npm run test:long -- install 26:12 clone global
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # It fetches PostgreSQL, and the Node.js of the installation test.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # As root, because tests switch to other accounts. Those must reach the clone, and git wants it to be root's.
      - name: Run the step
        shell: bash
        run: |
          sudo cp -r . /opt/openaurora
          sudo env "PATH=$RUNNER_TEMP/bin:$PATH" /opt/openaurora/.ci/run ${{ matrix.step }} 2>&1 | sudo tee /opt/openaurora/output.log
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: ci-${{ strategy.job-index }}-${{ matrix.runner }}
          path: /opt/openaurora/*.log

  postgres-19:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      - uses: ./.github/actions/postgres-19
      - name: Run the parts for PostgreSQL 19
        run: |
          sudo cp -r . /opt/openaurora
          cd /opt/openaurora
          sudo env "PATH=$RUNNER_TEMP/bin:$PATH" npm run test:long -- postgres-19
          sudo env "PATH=$RUNNER_TEMP/bin:$PATH" npm run test:long -- redo-19
