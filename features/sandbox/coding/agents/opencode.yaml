title: opencode
package: opencode-ai
command: [opencode]
# Its list of models, and the packages that it installs at its start. The key adds the site of its provider.
allow: ['models.opencode.ai:443 GET|HEAD', '@npm']
keys:
  - { secret: anthropic, recipe: '@anthropic', site: api.anthropic.com }
  - { secret: openai, recipe: '@openai', site: api.openai.com }
variables:
  OPENCODE_DISABLE_AUTOUPDATE: '1'
  # It would take the token for the remote as a key of these providers.
  OPENCODE_CONFIG_CONTENT: '{"disabled_providers":["github-copilot","github-models","gitlab"]}'
instructions: .config/opencode/AGENTS.md
