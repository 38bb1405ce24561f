/** The files in agents/. The list is apart from coding-agent.ts, so that the help needs no parser of YAML. */
export const AGENT_NAMES = ['claude', 'codex', 'gemini', 'copilot', 'opencode', 'shell'];
