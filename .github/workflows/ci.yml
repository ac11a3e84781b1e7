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
