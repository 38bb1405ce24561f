/**
 * Makes a sandbox's private clone, and carries commits between it and the user's clone.
 *
 * Git runs commands that a repository names in its hooks and settings, and the coding agent controls those of the
 * private clone. So once that exists, each git that opens it runs in a container without a network. The user's git talks
 * to that one as to a server: `git fetch --upload-pack='docker run … git upload-pack'`. Only objects and refs cross.
 *
 * The sandbox sees the user's branch main as host/main, and the user sees its agent/fix as weir/agent/fix.
 */
import { createHash } from 'node:crypto';
import { existsSync, renameSync, rmSync } from 'node:fs';
import { askDocker } from '../cli/docker.ts';
import { quoted } from '../cli/shell-word.ts';
import type { Image } from './image.ts';
import { askGit, git, listRemotes } from './project.ts';
import type { SavedSandbox } from './saved.ts';
import { findUser } from './user.ts';

export const FETCHED = 'refs/remotes/weir/';
const INSIDE = '/clone';

/** Returns the options of `docker run` for a mount. Unlike `--volume`, they take any path, and create none. */
export function bind(source: string, target: string, mode?: 'readonly'): string[] {
  const fields = ['type=bind', `source=${source}`, `target=${target}`, ...(mode ? [mode] : [])];
  return [
    '--mount',
    fields.map((text) => (/[",\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text)).join(),
  ];
}

/** Returns the options of `docker run` with which a container has the user's ID, and can gain no other right. */
export function asUser(): string[] {
  const { uid, gid } = findUser();
  return [
    '--user',
    `${uid}:${gid}`,
    '--cap-drop',
    'ALL',
    '--security-opt',
    'no-new-privileges',
    '--pull',
    'never',
  ];
}

export class PrivateClone {
  readonly path: string;
  readonly #project: string;
  readonly #image: Image;

  constructor(saved: SavedSandbox, project: string, image: Image) {
    [this.path, this.#project, this.#image] = [saved.file('clone'), project, image];
  }

  get exists(): boolean {
    return existsSync(this.path);
  }

  /** Creates the clone. It shares no file with the user's, and has none of its settings, stashes or credentials. */
  create(hasFiles: boolean): void {
    const [project, path] = [this.#project, `${this.path}.${process.pid}`];
    try {
      const flags = [
        '--quiet',
        '--no-local',
        '--template=',
        '--origin=host',
        ...(hasFiles ? [] : ['--no-checkout']),
      ];
      git(project, 'clone', ...flags, '--', project, path);
      git(path, 'config', '--remove-section', 'remote.host');
      askGit(path, 'symbolic-ref', '--delete', 'refs/remotes/host/HEAD');
      const branch = askGit(path, 'symbolic-ref', '--short', 'HEAD');
      askGit(path, 'config', '--remove-section', `branch.${branch}`);
      for (const { name, server, path: repository } of listRemotes(project)) {
        git(path, 'remote', 'add', '--', name, `https://${server}/${repository}.git`);
        const refs = `refs/remotes/${name}/*`;
        git(path, 'fetch', '--quiet', '--no-tags', '--update-shallow', project, `+${refs}:${refs}`);
      }
      const upstream = askGit(project, 'rev-parse', '--abbrev-ref', '@{upstream}');
      if (upstream !== undefined) askGit(path, 'branch', `--set-upstream-to=${upstream}`);
      renameSync(path, this.path);
    } finally {
      rmSync(path, { recursive: true, force: true });
    }
  }

  /** Returns a digest of the user's branches, which changes when there is something to send. */
  digest(): string {
    return createHash('sha256')
      .update(git(this.#project, 'for-each-ref', 'refs/heads'))
      .digest('hex');
  }

  /** Copies the user's branches to host/* of the private clone. */
  send(): void {
    const flags = [
      '--quiet',
      '--no-verify',
      '--no-follow-tags',
      '--no-signed',
      '--recurse-submodules=no',
      '--prune',
    ];
    const server = `--receive-pack=${this.#server('receive-pack')}`;
    git(this.#project, 'push', ...flags, server, INSIDE, '+refs/heads/*:refs/remotes/host/*');
  }

  /** Copies the private clone's branches to weir/* of the user's. Returns those that have changed, and have new commits. */
  fetch(): string[] {
    const list = (...filters: string[]): string[] =>
      git(
        this.#project,
        'for-each-ref',
        '--format=%(objectname) %(refname:lstrip=2)',
        ...filters,
        FETCHED,
      ).split('\n');
    const before = list();
    const flags = ['--quiet', '--no-tags', '--no-recurse-submodules', '--prune', '--no-prune-tags'];
    const server = `--upload-pack=${this.#server('upload-pack')}`;
    git(
      this.#project,
      '-c',
      'fetch.fsckObjects=true',
      'fetch',
      ...flags,
      server,
      INSIDE,
      `+refs/heads/*:${FETCHED}*`,
    );
    const isNew = (commit: string): boolean =>
      git(this.#project, 'rev-list', '-1', commit, '--not', '--branches') !== '';
    return list()
      .filter((line) => line !== '' && !before.includes(line))
      .map((line) => line.split(' ') as [string, string])
      .flatMap(([commit, name]) => (isNew(commit) ? [name] : []));
  }

  /** Runs a shell script in the private clone, and returns its output, which the coding agent can choose. */
  run(script: string, ...words: string[]): string {
    return askDocker(...this.#container(), 'sh', '-ec', script, 'sh', ...words);
  }

  #container(): string[] {
    const flags = ['--rm', '-i', '--network', 'none', '--log-driver', 'none', '--entrypoint=', '-w', INSIDE];
    return ['run', ...flags, ...asUser(), ...bind(this.path, INSIDE), this.#image.tag];
  }

  #server(program: string): string {
    return ['docker', ...this.#container(), 'git', program].map(quoted).join(' ');
  }
}
