# Runs each part of .ci/run on a machine of its own, and the parts of a release once a week.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * 0'
  workflow_dispatch:
    inputs:
      release:
        description: Run the parts of make release-check
        type: boolean

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        env:
          LIST: ${{ (github.event_name == 'schedule' || inputs.release) && '--list-release' || '--list' }}
        run: |
          parts=$(.ci/run "$LIST" | jq -cRn '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  part:
    needs: list
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'schedule' || inputs.release) && 300 || 45 }}
    container:
      # .ci/install needs Debian's packages. The tests create network namespaces and loop devices, leave orphans to be
      # reaped, and need a real file system for their temporary files.
      image: golang:1.27-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
        - /tmp
    env:
      GOCACHE: /go/cache
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests build the releases from the history.
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: |
            /go/cache
            /go/pkg/mod
          key: go-${{ matrix.part }}-${{ hashFiles('**/go.sum') }}
      - run: .ci/run "$PART"
        env:
          PART: ${{ matrix.part }}
