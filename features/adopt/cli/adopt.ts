/**
 * Runs `weir adopt`, which switches the networks of Compose projects from Docker's bridge driver to weir, or back with
 * `--undo`. That restarts the user's containers, so the command first shows a plan and asks for confirmation.
 *
 * A plan consists of "moves": each is a group of projects whose networks change their driver together, and which is
 * rolled back as a whole if it fails (../plan/plan.ts). Moves that an earlier run has left unfinished are rolled back
 * before the plan is made.
 */
import { once } from 'node:events';
import { createServer } from 'node:net';
import {
  type Client,
  CommandError,
  type Context,
  Dialog,
  FAILED,
  type Io,
  type OutputOptions,
  printable,
  show,
  usage,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { includeBridges } from '../../bridges/cli.ts';
import { Docker } from '../docker.ts';
import { type Outcome, recover, runMove, type Setting } from '../move/run.ts';
import { Turns } from '../move/turns.ts';
import { makePlan } from '../plan/make.ts';
import { type Move, type Plan, titleOf } from '../plan/plan.ts';
import { hasWork, planText, viewOf } from './plan-text.ts';

export interface AdoptOptions extends OutputOptions {
  all?: boolean;
  undo?: boolean;
  edited?: boolean;
  yes?: boolean;
  dryRun?: boolean;
  force?: boolean;
  project?: string;
  composeFile?: string[];
  /** How long a container's ports may take to answer again, in seconds. */
  timeout: number;
}

/** The maximum number of moves whose containers are down at the same time. */
const AT_ONCE = 4;

/** Excludes other runs until this process ends, however it ends. Only one process can bind an abstract socket. */
async function lock(): Promise<void> {
  const server = createServer().listen('\0weir-adopt').unref();
  await once(server, 'listening').catch(() => {
    throw new CommandError('another weir adopt is running', { hint: 'wait for its end' });
  });
}

const ignore = (): void => {};

/**
 * Keeps the command running without its terminal. A move may cut the user's SSH connection, for example if it runs
 * through a VPN container that restarts.
 */
function outliveTerminal(): void {
  process.on('SIGHUP', ignore);
  process.stderr.on('error', ignore);
}

async function isConfirmed(io: Io): Promise<boolean> {
  using dialog = Dialog.open(io);
  if (dialog === undefined)
    throw usage('weir adopt cannot ask without a terminal', 'pass --yes, or --dry-run');
  return await dialog.confirm();
}

/**
 * Returns why a move must not start; undefined if it may. A finding of the level `blocks` always prevents it. One of
 * the level `opens` means that the move may lift a restriction, as of the host's firewall, and `breaks` that
 * something would stop working. These two need `--force`.
 */
function refusal({ findings }: Move, { force }: AdoptOptions): string | undefined {
  const levels = new Set(findings.map(({ level }) => level));
  if (levels.has('blocks')) return 'the plan names what has to change first';
  if (levels.has('opens') && force !== true)
    return "a restriction may end; follow the plan's remedy, or pass --force";
  if (levels.has('breaks') && force !== true)
    return "a part of it would stop working; follow the plan's remedy, or pass --force";
  return undefined;
}

type Result = Outcome | { result: 'refused'; reason: string };

function resultText({ result, reason }: Result, action: Plan['action']): string {
  if (result === 'moved') return action === 'adopt' ? 'runs on weir' : 'is back on the bridge';
  if (result === 'failed') return `FAILED: ${reason}; repeat this command to go on restoring it`;
  return `not moved${result === 'undone' ? ', and as before' : ''}: ${reason}`;
}

/** Runs the moves concurrently, and prints the result of each. A failed or refused move does not stop the others. */
async function carryOut(
  { action, moves }: Plan,
  options: AdoptOptions,
  setting: Setting,
): Promise<Map<Move, Result>> {
  const turns = new Turns(AT_ONCE);
  const results = new Map<Move, Result>();
  const total = moves.filter(hasWork).length;
  let done = 0;
  const run = async (move: Move): Promise<void> => {
    const reason = refusal(move, options);
    const result: Result =
      reason === undefined ? await runMove(move, action, turns, setting) : { result: 'refused', reason };
    results.set(move, result);
    if (hasWork(move) || action === 'undo')
      setting.say(
        titleOf(move),
        resultText(result, action) + (total > 1 && hasWork(move) ? ` (${++done} of ${total})` : ''),
      );
  };
  await Promise.all(moves.map(run));
  return results;
}

/**
 * Turns the rules on Docker's bridges on. An `up` that does not read the file with weir's driver replaces the networks
 * with bridges, which no driver can refuse, and the rules must outlast that.
 */
async function keepRules(io: Io, client: Client, { yes }: AdoptOptions): Promise<void> {
  await includeBridges(io, client, [], { yes, allHosts: false }).catch((error: Error) =>
    io.err(
      `weir: without \`weir bridges on\`, rules end if Compose creates a bridge again: ${printable(error.message)}\n`,
    ),
  );
}

/** Undoes interrupted moves, so that the plan starts from a consistent state. */
async function recoverAll(
  moves: readonly api.PendingMove[],
  options: AdoptOptions,
  setting: Setting,
): Promise<void> {
  for (const move of moves) {
    if (options.dryRun === true)
      throw new CommandError(`the move of ${move.title} was interrupted, so there is no plan yet`, {
        hint: 'run this without --dry-run, which undoes that move first',
      });
    await recover(move, setting).catch((error: Error) => {
      throw new CommandError(`cannot undo the interrupted move of ${move.title}: ${error.message}`, {
        hint: 'remove the cause, and run this again',
      });
    });
    setting.say(move.title, 'is as before that move');
  }
}

/**
 * Shows a plan, and carries it out if the user confirms. Resolves to whether every project was moved; in a dry run, to
 * whether none is skipped or refused.
 */
async function confirmAndCarryOut(
  plan: Plan,
  io: Io,
  options: AdoptOptions,
  setting: Setting,
): Promise<boolean> {
  const view = viewOf(plan);
  const allowedMoves = plan.moves.filter((move) => refusal(move, options) === undefined);
  if (options.dryRun === true) {
    await show(io, options, view, planText);
    return plan.skipped.length === 0 && allowedMoves.length === plan.moves.length;
  }
  // With -o, the output is the plan with its results.
  (options.output === undefined ? io.out : io.err)(planText(view));
  if (allowedMoves.some(hasWork) && options.yes !== true && !(await isConfirmed(io)))
    throw new CommandError('nothing was changed');
  outliveTerminal();
  const results = await carryOut(plan, options, setting);
  const hasMoved = plan.moves.some((move) => hasWork(move) && results.get(move)?.result === 'moved');
  if (hasMoved && plan.action === 'adopt') await keepRules(io, setting.client, options);
  const moves = view.moves.map((move, at) => ({ ...move, ...results.get(plan.moves[at]!) }));
  if (options.output !== undefined) await show(io, options, { ...view, moves }, planText);
  return plan.skipped.length === 0 && [...results.values()].every(({ result }) => result === 'moved');
}

export async function adopt(context: Context, client: Client, options: AdoptOptions): Promise<void> {
  const { io } = context;
  const { env, interrupted: signal } = io;
  await lock();
  const { dockerSocket, driver, bridgeDefaults, moves: unfinished } = await client.call('getAdoption');
  if (driver !== 'weir')
    throw new CommandError('weir adopt does not work with the managed plugin', {
      hint: `write driver: ${driver} yourself`,
    });
  const docker = new Docker(dockerSocket);
  const say = (title: string, text: string): void => io.err(`${printable(`${title}: ${text}`)}\n`);
  const setting = {
    client,
    docker,
    env,
    bridgeDefaults,
    timeoutMs: options.timeout * 1000,
    isForced: options.force === true,
    signal,
    say,
  };
  await recoverAll(unfinished, options, setting);
  const choice = options.all
    ? undefined
    : { folder: process.cwd(), name: options.project, files: options.composeFile };
  const plan = await makePlan(client, docker, {
    action: options.undo ? 'undo' : 'adopt',
    choice,
    env,
    isEdited: options.edited === true,
    mayBeEmpty: unfinished.length > 0,
  });
  if (!(await confirmAndCarryOut(plan, io, options, setting))) context.exitCode = FAILED;
}
