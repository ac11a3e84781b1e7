name: CI
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "43 2 * * *"
  workflow_call:
    inputs:
      tier:
        type: string
        required: true
permissions:
  contents: read
jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: golang:1.27-bookworm
      options: --privileged --init # the tests create network, mount and user namespaces
    env:
      TIER: ${{ inputs.tier || (github.event_name == 'schedule' && 'full' || 'gate') }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the checks build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: echo "GO_VERSION=$(go env GOVERSION)" >>"$GITHUB_ENV"
      - uses: actions/cache@v6
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
            ~/.cache/muster-programs/release-*
          key: ${{ env.TIER }}-${{ env.GO_VERSION }}-${{ hashFiles('**/go.sum', 'packaging/releases.txt', '.ci/run') }}
      - run: .ci/run "$TIER"
  platforms:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - if: runner.os == 'Windows'
        run: choco install --no-progress bind-toolsonly # provides dig
      - run: go build -o bin/ ./cmd/muster
      - run: go test ./internal/sys/errno ./internal/sys/private
      - run: .ci/tour
