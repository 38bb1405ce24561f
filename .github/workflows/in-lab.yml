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
      image: node:22-bookworm
      # The tests load BPF programs, and start Docker hosts of their own.
      options: --privileged --cgroupns=host --init
      volumes:
        - /lib/modules:/lib/modules:ro
        # Those hosts mount overlays, which cannot lie on the overlay of this container.
        - /tmp
        - /var/cache/weir
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run the tests
        env:
          COMMAND: ${{ inputs.command }}
        run: |
          git config --global --add safe.directory '*'
          bash -c "$COMMAND"
