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
      image: golang:1.27-bookworm
      options: --privileged # for Buildah
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # all tags
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/install buildah
      - run: .ci/vulncheck
      - run: mkdir dist && packaging/notes "${GITHUB_REF_NAME#v}" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME" >dist/notes.md
      - run: packaging/release dist/release
      - uses: actions/upload-artifact@v7
        with:
          name: muster-${{ github.ref_name }}
          path: dist
          if-no-files-found: error
  draft:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write # this job runs none of the repository's code
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: muster-${{ github.ref_name }}
      - run: sha256sum --check SHA256SUMS
        working-directory: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Muster ${GITHUB_REF_NAME#v}" --notes-file notes.md release/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
