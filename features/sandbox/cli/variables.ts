/**
 * Chooses the environment variables that `weir run` adds to a container. The agent plans some, such as the path of
 * weir's CA and placeholders for API keys. The user's own `--env` and `--env-file` take precedence over these. Docker's
 * client may add proxy variables from its config.json; these are emptied, because a sandbox needs no proxy.
 */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Io } from '../../../base/command/index.ts';
import { type DockerArguments, optionValues } from './docker-arguments.ts';
import { readLines } from './openings.ts';

export type Variables = Record<string, string>;

/**
 * The variables that are lists of options, in which a later one takes precedence. weir's and the user's values are
 * joined.
 */
const JOINED = ['JAVA_TOOL_OPTIONS', 'GIT_CONFIG_PARAMETERS'];
const PROXIES = ['http', 'https', 'ftp', 'all'].flatMap((kind) => [
  `${kind}_proxy`,
  `${kind.toUpperCase()}_PROXY`,
]);

/**
 * Groups of variables from which a client takes the first one that is set. If the user has set one, weir adds no other
 * of its group, because the client could use weir's placeholder instead of the user's key.
 */
const RIVALS = [
  ['ANTHROPIC_API_KEY', 'ANTHROPIC_AUTH_TOKEN', 'CLAUDE_CODE_OAUTH_TOKEN'],
  ['GH_TOKEN', 'GITHUB_TOKEN'],
  ['GEMINI_API_KEY', 'GOOGLE_API_KEY'],
];

/** Returns the variables of `--env-file` and `--env`. One without a value has that of `env`, as in Docker. */
export function collectVariables(docker: DockerArguments, env: Io['env']): Variables {
  const files = optionValues(docker, 'env-file').filter((file) =>
    statSync(file, { throwIfNoEntry: false })?.isFile(),
  );
  const texts = [...files.flatMap(readLines).map((line) => line.trimStart()), ...optionValues(docker, 'env')];
  const pairs = texts.flatMap((text) => {
    const [, name = '', value = env[name]] = /^([^#=][^=]*)(?:=(.*))?$/s.exec(text) ?? [];
    return name === '' || value === undefined ? [] : [[name, value] as const];
  });
  return Object.fromEntries(pairs);
}

/**
 * Returns the variables to add. `planned` are weir's and `own` are the user's. The user's win, but options for Java and git
 * are joined.
 */
export function addedVariables(planned: Variables, own: Variables, env: Io['env']): Variables {
  const cleared = injectsProxy(env) ? Object.fromEntries(PROXIES.map((name) => [name, ''])) : {};
  const taken = [...Object.keys(own), ...RIVALS.filter((group) => group.some((name) => own[name])).flat()];
  const added = Object.entries({ ...planned, ...cleared }).filter(([name]) => !taken.includes(name));
  const joined = JOINED.filter((name) => name in planned && name in own).map(
    (name) => [name, `${planned[name]} ${own[name]}`] as const,
  );
  return Object.fromEntries([...added, ...joined]);
}

/** Returns only the variables that name a proxy. */
export function proxiesIn(variables: Variables): Variables {
  return Object.fromEntries(Object.entries(variables).filter(([name]) => PROXIES.includes(name)));
}

/** Whether Docker's client gives each container a proxy. A sandbox may not reach it, and needs none. */
function injectsProxy(env: Io['env']): boolean {
  const file = join(env['DOCKER_CONFIG'] ?? join(env['HOME'] ?? '/root', '.docker'), 'config.json');
  try {
    const { proxies = {} } = JSON.parse(readFileSync(file, 'utf8')) as { proxies?: object };
    return Object.keys(proxies).length > 0;
  } catch {
    return false; // Docker reports a damaged file itself.
  }
}
