# A key of OpenAI's API, for its SDKs and Codex
variables: [OPENAI_API_KEY, CODEX_API_KEY]
send:
  - for: api.openai.com
    header: 'Authorization: Bearer {}'
