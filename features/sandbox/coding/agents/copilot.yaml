title: Copilot CLI
package: '@github/copilot'
# The sandbox takes the place of its prompts for permission.
command: [copilot, --allow-all, --no-auto-update]
allow: ['@copilot']
keys:
  # Two secrets cannot both go to api.github.com.
  - { secret: copilot, recipe: '@copilot', besideGitHub: '@copilot-api', site: api.githubcopilot.com }
instructions: .copilot/copilot-instructions.md
