# A key of Anthropic's API, for its SDKs and Claude Code
variables: [ANTHROPIC_API_KEY]
send:
  - for: api.anthropic.com
    header: 'x-api-key: {}'
