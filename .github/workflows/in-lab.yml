# Runs a command as root on Debian, with what the lab needs from the machine. The other workflows call it.
name: in the lab

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: node:26-bookworm
      # The tests load BPF programs, and start Docker hosts of their own.
      options: --privileged --cgroupns=host --init
      volumes:
        - /lib/modules:/lib/modules:ro
        # Those hosts mount overlays, which cannot lie on the overlay of this container.
        - /tmp
        - /var/cache/weir
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - name: Run the tests
        env:
          COMMAND: ${{ inputs.command }}
        run: |
          git config --global --add safe.directory '*'
          bash -c "$COMMAND"
