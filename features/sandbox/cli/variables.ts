/** Joins the variables of a sandbox with those that the user and Docker's client set. */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Io } from '../../../base/command/index.ts';
import { type DockerArguments, optionValues } from './docker-arguments.ts';
import { readLines } from './openings.ts';

export type Variables = Record<string, string>;

const JAVA = 'JAVA_TOOL_OPTIONS';
const PROXIES = ['http', 'https', 'ftp', 'all'].flatMap((kind) => [
  `${kind}_proxy`,
  `${kind.toUpperCase()}_PROXY`,
]);

/** Clients take the first variable that they find of such a group, so a placeholder would displace the user's key. */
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

/** Returns the variables to add. The user's own win, but options for Java are joined. */
export function addedVariables(planned: Variables, own: Variables, env: Io['env']): Variables {
  const cleared = injectsProxy(env) ? Object.fromEntries(PROXIES.map((name) => [name, ''])) : {};
  const taken = [...Object.keys(own), ...RIVALS.filter((group) => group.some((name) => own[name])).flat()];
  const added = Object.entries({ ...planned, ...cleared }).filter(([name]) => !taken.includes(name));
  const java = JAVA in planned && JAVA in own ? { [JAVA]: `${planned[JAVA]} ${own[JAVA]}` } : {};
  return { ...Object.fromEntries(added), ...java };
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
    return false; // Docker reports a damaged file itself
  }
}
