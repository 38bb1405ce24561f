# Types the two commands of the README on Ubuntu and Fedora. `scripts/test --release systems` does so on Debian.
name: other systems

on:
  schedule:
    - cron: '43 3 * * 1'
  push:
    branches: ['**']
    paths: ['scripts/**', 'packaging/node/**', '.github/workflows/systems.yml']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # GitHub's machine has Docker's own packages, as many users do.
  ubuntu:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: sudo scripts/quickstart
      - run: sudo CI=true scripts/test
      - run: sudo scripts/quickstart --down

  # The container has Fedora's programs on Ubuntu's kernel, and neither SELinux nor a running systemd.
  fedora:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: fedora:latest
      options: --privileged --cgroupns=host --init
      volumes:
        - /lib/modules:/lib/modules:ro
        # Docker mounts overlays, which cannot lie on the overlay of this container.
        - /tmp
        - /var/lib/docker
        - /var/lib/containerd
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Hide the Docker of GitHub's machine
        run: umount /var/run/docker.sock && rm /var/run/docker.sock
      - run: scripts/quickstart
      # Fedora cannot fetch the peers that come from Debian's packages, so their tests may be skipped. The lab must have run.
      - run: env -u CI scripts/test | tee /tmp/output && grep '^ok    lab' /tmp/output
        shell: bash
      - run: scripts/quickstart --down
