# Runs each nightly part of the long tier of tests (bin/tiers.js), or each part for before a release, and keeps its output.
name: Long tier

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
    inputs:
      release:
        description: Run the parts for before a release
        type: boolean
        default: false
  workflow_call:
    inputs:
      release:
        description: Run the parts for before a release
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - id: list
        env:
          RELEASE: ${{ inputs.release && 'yes' || '' }}
        run: echo "parts=$(node bin/jobs.js long --list ${RELEASE:+--release} | jq -Rnc '[inputs]')" >> "$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.release && 300 || 120 }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      # With its history, from which the test of an upgrade builds an earlier release.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      - run: sudo apt-get update && sudo apt-get install -y iproute2 jq python3-django python3-psycopg2 pgbouncer openssh-server openssh-client
      - name: Install the runtimes of the templates
        if: contains(fromJSON('["systemd", "containers", "kubernetes", "alerts"]'), matrix.part)
        run: |
          sudo apt-get install -y --no-install-recommends mmdebstrap debian-archive-keyring catatonit systemd-container \
            podman runc netavark aardvark-dns iptables prometheus
          micromamba create -qy -p "$RUNNER_TEMP/runtimes" -c conda-forge kubernetes-server kubernetes-client etcd docker-compose
      - if: endsWith(matrix.part, '-19')
        uses: ./.github/actions/postgres-19
      # As root and outside the home directory, for the reasons in ci.yml.
      - name: Run the part
        shell: bash
        env:
          PART: ${{ matrix.part }}
        run: |
          sudo cp -r . /opt/openaurora
          cd /opt/openaurora
          # The benchmark's ratios depend on the number of processors, so it gets as many as the published run had.
          pin=()
          if [ "$PART" = bench ]; then pin=(taskset -c "0-$(jq '.machine.processors - 1' docs/performance.json)"); fi
          sudo env "PATH=$RUNNER_TEMP/bin:$RUNNER_TEMP/runtimes/bin:$PATH" "${pin[@]}" npm run test:long -- "$PART" 2>&1 | tee "$RUNNER_TEMP/output.log"
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: long-${{ matrix.part }}
          path: ${{ runner.temp }}/output.log
      - uses: actions/upload-artifact@v6
        if: always() && matrix.part == 'coverage'
        with:
          name: coverage-report
          path: /opt/openaurora/long-tier/coverage
