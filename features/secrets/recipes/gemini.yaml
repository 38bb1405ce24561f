# A key of the Gemini API, for its SDKs and Gemini CLI
variables: [GEMINI_API_KEY]
send:
  - for: generativelanguage.googleapis.com
    header: 'x-goog-api-key: {}'
