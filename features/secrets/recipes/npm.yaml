# A token of npm's registry. npm refuses to publish without a token in its settings, so that file has a placeholder.
variables: [NPM_TOKEN, NODE_AUTH_TOKEN, NPM_CONFIG_GLOBALCONFIG=/run/weir/ca/npmrc]
send:
  - for: [registry.npmjs.org, registry.yarnpkg.com]
    header: 'Authorization: Bearer {}'
