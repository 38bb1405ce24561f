# Proposes updates. It waits a week after a release, so that a hijacked one can be withdrawn before that. A major version
# of a package outside site/ gets a pull request of its own. An update of a package needs its row in
# docs/design/dependencies.md changed too, or the gate fails.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: ci }
    groups:
      actions: { patterns: ['*'] }

  - package-ecosystem: npm
    directory: /
    schedule: { interval: weekly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: dependencies }
    groups:
      run-time: { dependency-type: production, update-types: [minor, patch] }
      tools: { dependency-type: development, update-types: [minor, patch] }
    ignore:
      # The types are those of the oldest Node.js that weir supports.
      - { dependency-name: '@types/node', update-types: ['version-update:semver-major'] }

  - package-ecosystem: npm
    directory: /packaging/node
    schedule: { interval: weekly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: packaging }
    groups:
      node: { patterns: ['*'] }
    ignore:
      # weir delivers only LTS releases, so a person chooses the major version.
      - { dependency-name: '*', update-types: ['version-update:semver-major'] }

  - package-ecosystem: npm
    directory: /site
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: site }
    groups:
      site: { patterns: ['*'] }
    ignore:
      - { dependency-name: '@types/node', update-types: ['version-update:semver-major'] }
