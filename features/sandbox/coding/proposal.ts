/**
 * Proposes the rules of a new sandbox, from the remote and the names of the files of its project. The content of a file
 * adds nothing, so that a repository cannot choose the servers that its sandbox reaches.
 */
import { basename } from 'node:path';
import type { Key } from './coding-agent.ts';
import type { Remote } from './project.ts';

export interface Proposed {
  rule: string;
  reason: string;
}

export const BRANCHES = 'agent/*';

/** The presets of package managers, each with the files that show its use. */
const MANAGERS: Record<string, RegExp> = {
  '@npm': /^(package(-lock)?\.json|yarn\.lock|pnpm-lock\.yaml|bun\.lockb?)$/,
  '@pypi': /^((uv|poetry|Pipfile|pdm)\.lock|requirements.*\.txt|pyproject\.toml|setup\.py)$/,
  '@go': /^go\.(mod|sum)$/,
  '@cargo': /^Cargo\.(lock|toml)$/,
  '@maven': /^(pom\.xml|build\.gradle(\.kts)?|gradle\.lockfile)$/,
  '@rubygems': /^Gemfile(\.lock)?$/,
  '@composer': /^composer\.(json|lock)$/,
  '@nuget': /^(packages\.lock\.json|.*\.[cf]sproj)$/,
  '@conda': /^(environment\.ya?ml|conda-lock\.yml|pixi\.lock)$/,
};
const FORGES: Record<string, { preset: string; key: Key }> = {
  'github.com': {
    preset: '@github-review',
    key: { secret: 'github', recipe: '@github', site: 'api.github.com' },
  },
  'gitlab.com': {
    preset: '@gitlab-review',
    key: { secret: 'gitlab', recipe: '@gitlab', site: 'gitlab.com' },
  },
};

/** Returns the token that git needs for a server. On an unknown one, it is the password of a user. */
export function forgeKey(server: string): Key {
  const site = server.replace(/:.*/, '');
  return FORGES[server]?.key ?? { secret: site, recipe: `${server} --basic USER`, site };
}

function forRemote({ name, server, path }: Remote): Proposed[] {
  const preset = FORGES[server]?.preset;
  const reason = `${name}: fetch, and push ${BRANCHES}`;
  if (preset !== undefined)
    return [
      {
        rule: `${preset} ${path} ${BRANCHES}`,
        reason: `${reason}; propose changes, but not approve or merge`,
      },
    ];
  const site = server.includes(':') ? server : `${server}:443`;
  const repository = `/${path.replaceAll('.', '\\.')}(\\.git)?`;
  return [
    `${site} GET ${repository}/info/refs`,
    `${site} POST ${repository}/git-upload-pack`,
    `${site} POST ${repository}/git-receive-pack push ${BRANCHES}`,
  ].map((rule) => ({ rule, reason }));
}

/** `files` has the paths of the project's files. */
export function propose(remote: Remote | undefined, files: readonly string[]): Proposed[] {
  const forPackages = Object.entries(MANAGERS).flatMap(([rule, pattern]) => {
    const file = files.find((path) => pattern.test(basename(path)));
    return file === undefined ? [] : [{ rule, reason: `${JSON.stringify(file)}: download packages` }];
  });
  return [...(remote === undefined ? [] : forRemote(remote)), ...forPackages];
}

/** Returns the rules as lines of a file, each group below its reason. */
export function proposalText(proposed: readonly Proposed[]): string {
  const lines = proposed.flatMap(({ rule, reason }, at) =>
    reason === proposed[at - 1]?.reason ? [rule] : [`# ${reason}`, rule],
  );
  return lines.map((line) => `${line}\n`).join('');
}
