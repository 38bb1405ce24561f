title: Codex
package: '@openai/codex'
# Its own sandbox needs user namespaces, which Docker forbids.
command:
  [
    codex,
    -c,
    sandbox_mode=danger-full-access,
    -c,
    approval_policy=never,
    -c,
    check_for_update_on_startup=false,
  ]
allow: ['@codex']
keys:
  - { secret: openai, recipe: '@openai', site: api.openai.com }
instructions: .codex/AGENTS.md
# Answers the questions of the first start.
setup: |
  [ -e .codex/config.toml ] || printf '[projects."%s"]\ntrust_level = "trusted"\n' "$project" >.codex/config.toml
  if [ ! -e .codex/auth.json ] && [ "$OPENAI_API_KEY" = set-by-weir ]; then
    echo '{"OPENAI_API_KEY":"set-by-weir"}' >.codex/auth.json
  fi
