title: opencode
package: opencode-ai
command: [opencode]
# Its list of models, and the packages that it installs at its start. The key adds the site of its provider.
allow: ['models.dev:443 GET|HEAD', '@npm']
keys:
  - { secret: anthropic, recipe: '@anthropic', site: api.anthropic.com }
  - { secret: openai, recipe: '@openai', site: api.openai.com }
variables: { OPENCODE_DISABLE_AUTOUPDATE: '1' }
instructions: .config/opencode/AGENTS.md
