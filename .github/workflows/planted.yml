name: Planted bugs
on:
  schedule:
    - cron: "29 5 * * 6"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  plant:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install -y patch
      - run: .ci/plant
