name: Release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
jobs:
  checks:
    uses: ./.github/workflows/ci.yml
    with:
      tier: full
  build:
    needs: checks
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: golang:1.26-bookworm
      options: --privileged # for Buildah
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # all tags
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/install buildah
      - run: .ci/vulncheck
      - run: packaging/release dist/release
      - uses: actions/upload-artifact@v7
        with:
          name: muster-${{ github.ref_name }}
          path: dist/release
          if-no-files-found: error
