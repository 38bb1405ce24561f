/** A user's clone with real git, and a `docker` that runs each command directly in the folder that it would mount. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import type { Command } from 'commander';
import { type Client, CommandError, type Context, type Io } from '../../../base/command/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { SavedSandbox } from './saved.ts';
import { type StartRequest, startSandbox } from './start.ts';

/** It replaces the target of each mount in the command with its source. In place, variables lead git to the other `.git`. */
const DOCKER = `#!/bin/bash
echo "$1" >>"$HOME/docker.log"
case $1 in ps) cat "$HOME/running"; exit ;; images) echo present; exit ;; run) ;; *) cat >/dev/null; exit ;; esac
declare -A mounts
while [[ $1 != weir-sandbox-* ]]; do
  [[ $1 =~ ^type=bind,source=([^,]*),target=([^,]*) ]] && mounts[\${BASH_REMATCH[2]}]=\${BASH_REMATCH[1]}
  [[ $1 == -w ]] && work=$2
  [[ $1 == -e && $2 == GIT_* ]] && export "$2"
  shift
done
shift; cd "\${mounts[$work]}"; set -- "\${@/#$work/$PWD}"
[[ \${mounts[$work/.git]} ]] && export GIT_DIR=\${mounts[$work/.git]} GIT_WORK_TREE=$PWD
HOME=\${mounts[/home/agent]} exec "\${@/#\\/of-user/\${mounts[/of-user]}}"`;
const GIT_SETTINGS =
  '[user]\nname = A\nemail = a@example.com\n[init]\ndefaultBranch = main\ntemplateDir =\n[maintenance]\nauto = false\n[core]\nfsync = none\n';

interface Plan {
  secrets?: string[];
  network?: string;
  added?: string[];
}

export class Project {
  readonly home = temporaryFolder();
  readonly folder = join(this.home, 'shop');
  readonly saved: SavedSandbox;
  /** The site of each secret that the host has. */
  readonly secrets: Record<string, string> = {};
  readonly agent = { isRunning: false, hasImage: true };
  /** What the user types; without it, there is no terminal. */
  typed: string | undefined;
  /** The exit code of the last start. */
  exitCode: number | undefined;
  #printed = '';
  readonly io = sketchOf<Io>({
    out: (text) => void (this.#printed += text),
    err: (text) => void (this.#printed += text),
    env: {},
    interrupted: new AbortController().signal,
    openStdin: () => Object.assign(Readable.from([this.typed ?? '']), { isTTY: this.typed !== undefined }),
  });
  readonly #client = { call: async (name: string, { body }: { body: Plan }) => this.#answer(name, body) };
  readonly context = { io: this.io, client: () => this.#client as unknown as Client } as unknown as Context;

  constructor(context: { after(step: () => void): void }) {
    const before = { ...process.env };
    context.after(() => {
      for (const name of Object.keys(process.env)) delete process.env[name];
      Object.assign(process.env, before);
    });
    for (const name of Object.keys(before)) if (/^(SUDO_|XDG_|GIT_)/.test(name)) delete process.env[name];
    Object.assign(process.env, {
      HOME: this.home,
      PATH: `${this.home}:${before['PATH']}`,
      GIT_CONFIG_NOSYSTEM: '1',
    });
    writeFileSync(join(this.home, 'docker'), DOCKER, { mode: 0o755 });
    writeFileSync(join(this.home, '.gitconfig'), GIT_SETTINGS);
    for (const name of ['running', 'docker.log']) writeFileSync(join(this.home, name), '');
    mkdirSync(this.folder);
    this.saved = SavedSandbox.of(this.folder);
    this.user('git init -q; echo a >file; git add file; git commit -qm first');
  }

  /** Runs a script in the user's clone. */
  user(script: string, cwd = this.folder): string {
    return execFileSync('sh', ['-ec', script], { cwd, encoding: 'utf8' }).trim();
  }

  /** Runs a script in the private clone. */
  inside(script: string): string {
    return this.user(script, this.saved.file('clone'));
  }

  /** Returns what was printed since the last call. */
  printed(): string {
    const text = this.#printed;
    this.#printed = '';
    return text;
  }

  dockerCommands(): string[] {
    return readFileSync(join(this.home, 'docker.log'), 'utf8').match(/.+/g) ?? [];
  }

  /** Prepares the sandbox as `weir sandbox shell --yes --print` does, and returns what that prints. */
  async start(change: { [Key in keyof StartRequest]?: StartRequest[Key] | undefined } = {}): Promise<string> {
    const request = { agent: 'shell', words: [], folder: this.folder, yes: true, print: true, ...change };
    this.printed();
    this.exitCode = await startSandbox(this.context, sketchOf<Command>({}), request as StartRequest);
    return this.printed();
  }

  /** Runs a script as the coding agent, and returns what weir prints. Rejects if the script fails. */
  async work(script: string, change: Parameters<Project['start']>[0] = {}): Promise<string> {
    const printed = await this.start({ print: undefined, quiet: true, words: ['-ec', script], ...change });
    if (this.exitCode !== 0) throw new Error(`exit code ${this.exitCode}: ${printed}`);
    return printed;
  }

  #answer(operation: string, body: Plan | undefined): object {
    if (operation === 'getAllows' && !this.agent.isRunning) throw new CommandError('no such container');
    const secretNames = (body?.secrets ?? []).map((name) => {
      const site = this.secrets[name.replace(/:.*/, '')];
      if (site !== undefined) return site;
      throw new CommandError(`no secret ${name}`, { code: 'SECRET_NOT_FOUND' });
    });
    const network = body?.network === 'missing' ? { name: 'missing', driver: 'weir' } : { id: 'network' };
    const container = { warnings: [], labels: {}, mounts: [], variables: {}, network };
    const opened = body?.added
      ?.filter((item) => secretNames.includes(item))
      .map((item) => `${item} opens all`);
    return {
      ...container,
      secretNames,
      ...(opened?.length && { opened }),
      ...(this.agent.hasImage && { hasImage: true, imageId: 'sha256:1' }),
    };
  }
}
