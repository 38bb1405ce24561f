# A token of GitHub with the scope read:packages, for its npm registry. Downloads redirect to a host that needs no token.
# npm refuses to publish without a token in its settings, so that file has a placeholder.
variables: [NPM_TOKEN, NODE_AUTH_TOKEN, NPM_CONFIG_GLOBALCONFIG=/run/weir/ca/github.npmrc]
send:
  - for: npm.pkg.github.com
    header: 'Authorization: Bearer {}'
