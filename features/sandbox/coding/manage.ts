/** Implements `weir sandbox list`, `enter`, `fetch` and `remove`. */
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import type { Command } from 'commander';
import {
  CommandError,
  type Context,
  Dialog,
  type Io,
  type OutputOptions,
  show,
  table,
} from '../../../base/command/index.ts';
import { askDocker, runDocker } from '../cli/docker.ts';
import { fetchBranches, forgetBranches } from './branches.ts';
import { PrivateClone } from './clone.ts';
import { readCodingAgent } from './coding-agent.ts';
import { terminalFlag } from './container.ts';
import { buildImage, describeImage } from './image.ts';
import { findProject } from './project.ts';
import { type Choices, SavedSandbox } from './saved.ts';
import { bringBack, say, startSandbox } from './start.ts';
import { becomeUser } from './user.ts';

/**
 * Prints a word for each changed file, stash and commit that a removal would lose: in the clone, its worktrees and its
 * submodules. With $1, the user has the clone's own branches.
 */
const LIST_WORK = `top=$(git rev-parse --absolute-git-dir)
{ git worktree list --porcelain | sed -n 's/^worktree //p'; find "$PWD" -name .git -prune | sed 's,/.git$,,'; } | sort -u |
  while read -r folder; do
    cd "$folder" 2>/dev/null || continue
    files=$(git status --porcelain)
    [ "$2$folder" = "in-place\${top%/.git}" ] || echo "$files" | sed -n 's/..*/files/p'
    case $(git rev-parse --absolute-git-dir) in "$top") known=$1 ;; "$top"/worktrees/*) continue ;; *) known=--tags ;; esac
    git stash list | sed 's/.*/stashes/'
    git rev-list --exclude=refs/stash --all --not --remotes $known | sed 's/.*/commits/'
  done`;

function runningNames(): string[] {
  return askDocker('ps', '--format', '{{.Names}}').split('\n');
}

/** Returns the sandbox with this name, or that of the clone that the command runs in. Throws CommandError. */
function find(name: string | undefined): SavedSandbox {
  becomeUser();
  const wanted = name ?? SavedSandbox.of(findProject()).name;
  const found = SavedSandbox.all().find((each) => each.name === wanted);
  if (found !== undefined) return found;
  throw new CommandError(name === undefined ? 'this clone has no sandbox' : `you have no sandbox ${name}`, {
    hint: 'weir sandbox list shows the names',
  });
}

/** Returns the private clone, and builds its image again if that was removed. */
function openClone(io: Io, saved: SavedSandbox, { agent, base, folder }: Choices): PrivateClone {
  const image = describeImage(readCodingAgent(agent), base);
  if (askDocker('images', '--quiet', image.tag) === '') buildImage(io, image);
  return new PrivateClone(saved, folder, image);
}

export async function list(io: Io, options: OutputOptions): Promise<void> {
  becomeUser();
  const running = runningNames();
  const all = SavedSandbox.all().map((saved) => {
    const { name, rulesFile } = saved;
    const { agent, folder, isInPlace, base } = saved.read();
    return { name, agent, isRunning: running.includes(name), folder, isInPlace, base, rulesFile };
  });
  const rows = all.map(({ name, agent, isRunning, folder, isInPlace }) => [
    name,
    agent,
    isRunning ? 'running' : 'stopped',
    isInPlace ? 'in place' : 'private',
    existsSync(folder) ? folder : `${folder} (gone)`,
  ]);
  await show(io, options, all, () => table(['NAME', 'AGENT', 'STATE', 'CLONE', 'PROJECT'], rows));
}

/** Resolves to the exit code of the shell. */
export function enter(context: Context, command: Command, name: string | undefined): Promise<number> {
  const saved = find(name);
  if (runningNames().includes(saved.name)) {
    const words = ['exec', terminalFlag(), saved.name, ...readCodingAgent('shell').command];
    return runDocker(words, { interactive: true, tty: terminalFlag() === '-it' });
  }
  const { agent, folder } = saved.read();
  requireProject(folder);
  return startSandbox(context, command, { agent, folder, words: [], isShell: true });
}

function requireProject(folder: string): void {
  if (!existsSync(folder))
    throw new CommandError(`the sandbox's project is no longer in ${folder}`, {
      hint: 'move or clone it there again',
    });
}

export function fetch(io: Io, name: string | undefined): void {
  const saved = find(name);
  const choices = saved.read();
  requireProject(choices.folder);
  bringBack(io, openClone(io, saved, choices));
}

/** Fetches the sandbox's branches, and returns what exists only in the sandbox even then. */
function unsavedWork(io: Io, saved: SavedSandbox): string[] {
  const choices = saved.read();
  if (!existsSync(saved.file('clone'))) return [];
  const clone = openClone(io, saved, choices);
  const hasProject = existsSync(choices.folder);
  try {
    if (hasProject) for (const branch of fetchBranches(clone)) say(io, `new commits in ${branch}`);
    const words = clone
      .run(LIST_WORK, [hasProject ? '--branches' : '', choices.isInPlace ? 'in-place' : ''])
      .split('\n');
    return Object.entries({ files: 'uncommitted files', stashes: 'stashes', commits: 'commits' }).flatMap(
      ([word, what]) => {
        const count = words.filter((each) => each === word).length;
        return count === 0 ? [] : [`${what}: ${count}`];
      },
    );
  } catch (error) {
    return [`its clone cannot be read: ${(error as Error).message}`];
  }
}

async function requireNoLoss(io: Io, saved: SavedSandbox): Promise<void> {
  const unsaved = unsavedWork(io, saved);
  if (unsaved.length === 0) return;
  const problem = `${saved.name} has work that exists nowhere else; ${unsaved.join(', ')}`;
  using dialog = Dialog.open(io);
  if (dialog !== undefined) say(io, problem);
  if (await dialog?.confirm()) return;
  throw new CommandError(dialog === undefined ? problem : 'nothing was removed', {
    hint: `commit or push it after weir sandbox enter ${saved.name}, or give --force`,
  });
}

export async function remove(io: Io, name: string | undefined, isForced: boolean): Promise<void> {
  const saved = find(name);
  const isRunning = runningNames().includes(saved.name);
  if (isRunning && !isForced)
    throw new CommandError(`the sandbox ${saved.name} runs`, {
      hint: 'end its agent first, or give --force',
    });
  if (isRunning) askDocker('rm', '--force', saved.name);
  if (!isForced) await requireNoLoss(io, saved);
  try {
    forgetBranches({ saved, project: saved.read().folder });
  } catch {
    // The user's clone has gone, or the sandbox no longer tells where it is.
  }
  // Go makes the folders of its cache read-only. Neither step follows a link.
  spawnSync('chmod', ['-R', 'u+rwX', saved.path]);
  rmSync(saved.path, { recursive: true });
  io.out(`Removed ${saved.name}\n`);
}
