# A tag such as v1.2.3 builds all forms and starts each on both architectures. Then it attests the files, pushes the image
# to ghcr.io, and attaches the files to a draft of the release. Run `scripts/test --release` before.
#
# The jobs that may sign or publish have no clone, so no code of weir or of its dependencies runs with those permissions.
name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    outputs:
      version: ${{ steps.tag.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 22
          package-manager-cache: false
      - name: Compare the tag with the version
        id: tag
        run: |
          version=$(node -p 'require("./package.json").version')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but package.json has $version"
            exit 1
          fi
          echo "version=$version" >>"$GITHUB_OUTPUT"
      - name: Install the tools
        run: sudo env "PATH=$PATH" scripts/setup --packaging
      - name: Build
        run: scripts/release "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: ${{ runner.temp }}/release
          compression-level: 0
          if-no-files-found: error

  try:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: release
      - name: Install the tools
        run: sudo apt-get update && sudo apt-get install -y busybox-static rpm
      - name: Start each form
        run: sudo scripts/package.d/try-release release

  attest:
    needs: [build, try]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write # for the certificate that signs
      attestations: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Attest where the files come from
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: |
            weir*
            SHA256SUMS
      # The input sbom-path writes the same attestation, but refuses a bill of materials without a serial number.
      - name: Attest the components for amd64
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: |
            weir_*_amd64.deb
            weir-*.x86_64.rpm
            weir-*-linux-amd64.tar.gz
            weir-*-image-amd64.tar
          predicate-type: https://cyclonedx.org/bom
          predicate-path: weir-${{ needs.build.outputs.version }}-sbom-amd64.cdx.json
      - name: Attest the components for arm64
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: |
            weir_*_arm64.deb
            weir-*.aarch64.rpm
            weir-*-linux-arm64.tar.gz
            weir-*-image-arm64.tar
          predicate-type: https://cyclonedx.org/bom
          predicate-path: weir-${{ needs.build.outputs.version }}-sbom-arm64.cdx.json

  image:
    needs: [build, attest]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      id-token: write
      attestations: write
      packages: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
      - name: Install the tools
        run: sudo apt-get update && sudo apt-get install -y skopeo
      # skopeo and actions/attest both read Docker's login.
      - name: Log in
        env:
          TOKEN: ${{ github.token }}
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - name: Push the image
        id: push
        env:
          VERSION: ${{ needs.build.outputs.version }}
        shell: bash
        run: |
          sha256sum --check SHA256SUMS
          name=ghcr.io/${GITHUB_REPOSITORY,,}
          archive=oci-archive:weir-$VERSION-image.tar
          skopeo copy --all --preserve-digests --digestfile digest "$archive" "docker://$name:$VERSION"
          {
            echo "name=$name"
            echo "index=$(cat digest)"
            skopeo inspect --raw "$archive" | jq -r '.manifests[] | "\(.platform.architecture)=\(.digest)"'
          } >>"$GITHUB_OUTPUT"
      - name: Attest where the image comes from
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.name }}
          subject-digest: ${{ steps.push.outputs.index }}
          push-to-registry: true
          create-storage-record: false # it would need another permission
      - name: Attest the components for amd64
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.name }}
          subject-digest: ${{ steps.push.outputs.amd64 }}
          predicate-type: https://cyclonedx.org/bom
          predicate-path: weir-${{ needs.build.outputs.version }}-sbom-amd64.cdx.json
          push-to-registry: true
          create-storage-record: false
      - name: Attest the components for arm64
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.name }}
          subject-digest: ${{ steps.push.outputs.arm64 }}
          predicate-type: https://cyclonedx.org/bom
          predicate-path: weir-${{ needs.build.outputs.version }}-sbom-arm64.cdx.json
          push-to-registry: true
          create-storage-record: false

  draft:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' ./*
