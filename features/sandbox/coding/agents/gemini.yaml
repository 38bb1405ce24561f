title: Gemini CLI
package: '@google/gemini-cli'
# The sandbox takes the place of its prompts for permission.
command: [gemini, --yolo, --skip-trust]
allow: ['@gemini']
keys:
  - { secret: gemini, recipe: '@gemini', site: generativelanguage.googleapis.com }
# It writes its memories to GEMINI.md, so the rules have a file of their own.
instructions: .gemini/SANDBOX.md
setup: |
  [ -e .gemini/settings.json ] ||
    printf '{"context":{"fileName":["GEMINI.md","SANDBOX.md"]},"general":{"enableAutoUpdate":false,"enableAutoUpdateNotification":false}%s}' \
      "${GEMINI_API_KEY:+,\"security\":{\"auth\":{\"selectedType\":\"gemini-api-key\"\}\}}" >.gemini/settings.json
