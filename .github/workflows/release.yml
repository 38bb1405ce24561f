# A tag such as v1.2.3 builds all forms, and attaches them to a draft of the release. Run `scripts/test --release` before.
name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
          package-manager-cache: false
      - name: Compare the tag with the version
        run: |
          version=$(node -p 'require("./package.json").version')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but package.json has $version"
            exit 1
          fi
      - name: Install the tools
        run: sudo env "PATH=$PATH" scripts/setup --packaging
      - name: Build
        run: scripts/release "$RUNNER_TEMP/release"
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' "$RUNNER_TEMP"/release/*
