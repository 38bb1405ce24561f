# Each night runs all long tests, in shards. See docs/design/testing.md.
name: nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    uses: ./.github/workflows/in-lab.yml
    with:
      # The step `long` of a release fails if a peer is missing, instead of skipping its tests.
      command: WEIR_SOAK=off scripts/test --release long --shard ${{ matrix.shard }}/8
      minutes: 180
