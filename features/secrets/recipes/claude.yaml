# The token of a subscription, which `claude setup-token` prints
variables: [CLAUDE_CODE_OAUTH_TOKEN]
send:
  - for: api.anthropic.com
    header: 'Authorization: Bearer {}'
