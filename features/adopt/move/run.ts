/**
 * Carries out one "move" of `weir adopt`: it switches the networks of a group of Compose projects from Docker's bridge
 * driver to weir, or back. The user's stack must never stay half switched, so any failure rolls the move back.
 *
 * The first step stores a "journal" in the agent: the states before and after the move, from which even a later run can
 * roll it back. The further steps edit the Compose files, replace the networks, check that the containers work as
 * before, and record the result.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Client, CommandError } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { overrideBeside, withoutDrivers } from '../compose/files.ts';
import { valueAt } from '../compose/marked-lines.ts';
import { type Definition, withNewHash } from '../compose/network-hash.ts';
import { askCompose, type ComposeConfig } from '../compose/program.ts';
import { listProjects, type Project } from '../compose/project.ts';
import { CONFIG_HASH, type Docker, endpointsOf, NETWORK_KEY, PROJECT } from '../docker.ts';
import { leavingWeir, type Move, type Part, type Plan, titleOf } from '../plan/plan.ts';
import { type Journal, journalId, specOf, withDockerIpam } from './journal.ts';
import { Placeholders } from './placeholders.ts';
import { check, findMembers, reach, type Reaching, writeFiles } from './reach.ts';
import { Restarter } from './restarter.ts';
import type { Turns } from './turns.ts';

/** What all moves of one run share. `timeoutMs` is how long a container's ports may take to answer again. */
export interface Setting {
  client: Client;
  docker: Docker;
  env: Record<string, string | undefined>;
  timeoutMs: number;
  /** The names of the options for which dockerd has a default on bridges. */
  bridgeDefaults: readonly string[];
  /** Whether a move counts as done although a container has got another address (`--force`). */
  isForced: boolean;
  /** Aborted by Ctrl-C. */
  signal: AbortSignal;
  /** Prints a line of progress. */
  say: (title: string, text: string) => void;
}

export interface Outcome {
  /** `undone`: the move has failed and was rolled back. `failed`: the rollback has failed too. */
  result: 'moved' | 'undone' | 'failed';
  reason?: string;
}

/** Returns a project with the override file that it has now, which a move may have created or removed. */
function withPresentFiles(project: Project): Project {
  const [first = ''] = project.files;
  return project.namedBy === 'default'
    ? { ...project, files: [first, overrideBeside(first) ?? []].flat() }
    : project;
}

/**
 * Compares Compose's output before and after the edits. Throws if the project still defines a bridge, or if more than
 * drivers has changed.
 */
function requireAdopted(before: ComposeConfig, after: ComposeConfig): void {
  const bridges = after.networks.filter(({ driver, isExternal }) => driver === 'bridge' && !isExternal);
  if (bridges.length > 0)
    throw new CommandError(
      `Compose does not take weir's driver for ${bridges.map(({ key }) => key).join(', ')}`,
      {
        hint: 'write `driver: weir` where these networks are defined, and run this again',
      },
    );
  if (!isDeepStrictEqual(withoutDrivers(before.content), withoutDrivers(after.content)))
    throw new CommandError('for Compose, more than the drivers has changed', {
      hint: 'write `driver: weir` for each network yourself, and run this again',
    });
}

/** Throws if a project still names one of weir's drivers, with which its next `up` would need weir again. */
function requireLeft({ name, networks, content }: ComposeConfig): void {
  const left = networks.filter(({ key, driver }) =>
    [driver, valueAt(content, ['networks', key, 'ipam', 'driver'])].includes('weir'),
  );
  if (left.length > 0)
    throw new CommandError(
      `the files of ${name} still have \`driver: weir\` for ${left.map(({ key }) => key).join(', ')}: remove it, also below ipam, and an ipam that is then empty`,
    );
}

/** Checks the edited files with Compose, before any container stops. Resolves to what it has read, if anything. */
async function confirmFiles(
  { read, leavesWeir }: Part,
  action: Plan['action'],
  { env }: Setting,
): Promise<ComposeConfig[]> {
  if (read === undefined || (action === 'undo' && leavesWeir !== true)) return [];
  const config = await askCompose(withPresentFiles(read.project), env);
  if (action === 'adopt') requireAdopted(read.config, config);
  else requireLeft(config);
  return [config];
}

/** Gives the new networks the hashes of their edited definitions. `known` are the projects that were read since the edit. */
async function updateHashes(
  { networks }: Journal,
  known: readonly ComposeConfig[],
  { docker, env }: Setting,
): Promise<void> {
  const configs = new Map<string, ComposeConfig | undefined>(known.map((each) => [each.name, each]));
  const projects = listProjects(await docker.list(), env);
  for (const network of networks) {
    const {
      [PROJECT]: owner = '',
      [NETWORK_KEY]: key = '',
      [CONFIG_HASH]: hash,
    } = network.before.Labels ?? {};
    if (hash === undefined) continue;
    const project = projects.find(({ name }) => name === owner);
    if (project !== undefined && !configs.has(owner))
      configs.set(owner, await askCompose(withPresentFiles(project), env).catch(() => undefined));
    const definition = valueAt(configs.get(owner)?.content, ['networks', key]) as Definition | undefined;
    network.after = withNewHash(network, definition ?? (project === undefined ? 'down' : 'unreadable'));
  }
}

async function beginJournal(
  move: Move,
  action: Plan['action'],
  { client, docker, bridgeDefaults }: Setting,
): Promise<Journal> {
  const leaving = leavingWeir(move);
  const networks = move.networks
    .map((network) => specOf(network, bridgeDefaults))
    .map((before) => ({
      before,
      after: {
        ...(leaving.includes(before.Name) ? withDockerIpam(before) : before),
        Driver: action === 'adopt' ? 'weir' : 'bridge',
      },
    }));
  const members = await findMembers(
    docker,
    move.networks.map(({ Name }) => Name),
    move.configs,
    leaving,
  );
  const journal = { title: titleOf(move), networks, files: move.files, members };
  const begin = { id: journalId(journal), title: journal.title, journal: JSON.stringify(journal) };
  await client.call('changeAdoption', { body: { begin } });
  return journal;
}

function reaching(journal: Journal, { docker, timeoutMs, say }: Setting, signal?: AbortSignal): Reaching {
  const waiting = { docker, timeoutMs, signal };
  const onPhase = (text: string): void => say(journal.title, text);
  return { ...waiting, onPhase, restarter: new Restarter(journal, waiting, onPhase) };
}

/**
 * Warns about containers that have lost a fixed MAC address. Docker 25 and later drop it when a container is connected
 * to a bridge again.
 */
async function warnAboutLostMacs({ title, members }: Journal, { docker, say }: Setting): Promise<void> {
  for (const { id, name, mac } of members) {
    const container = mac === undefined ? undefined : await docker.inspect(id);
    if (
      container?.State.Running &&
      !Object.values(endpointsOf(container)).some((each) => each.MacAddress === mac)
    )
      say(title, `${name} has lost its MAC address ${mac}, until it is recreated`);
  }
}

/**
 * Returns to the state before a move, and deletes its journal. The journal stays if files or networks could not be
 * restored, so that the next run tries again. Rejects with CommandError.
 */
export async function goBack(journal: Journal, setting: Setting): Promise<void> {
  const how = reaching(journal, setting);
  const failures: unknown[] = [];
  try {
    writeFiles('before', journal);
  } catch (error) {
    failures.push(error);
  }
  const fail = (error: unknown): string[] => (failures.push(error), []);
  await how.restarter.placeholders.remove().catch(fail);
  await reach('before', journal, how).catch(fail);
  const isRestored = failures.length === 0;
  for (const line of isRestored ? await check('before', journal, how).catch(fail) : [])
    setting.say(journal.title, line);
  await how.restarter.placeholders.remove().catch(fail);
  if (isRestored) await setting.client.call('changeAdoption', { body: { end: journalId(journal) } });
  if (failures.length > 0)
    throw new CommandError(failures.map((error) => (error as Error).message).join('; '));
  await warnAboutLostMacs(journal, setting);
}

/** Rolls back an interrupted move, including the containers that Compose has created since. */
export async function recover(interrupted: api.PendingMove, setting: Setting): Promise<void> {
  const journal = JSON.parse(interrupted.journal) as Journal;
  setting.say(journal.title, 'undoing a move that was interrupted');
  await new Placeholders(setting.docker, journal).remove();
  const names = journal.networks.map(({ before }) => before.Name);
  const present = await findMembers(setting.docker, names, []);
  const added = present.filter(({ id }) => !journal.members.some((member) => member.id === id));
  await goBack({ ...journal, members: [...journal.members, ...added] }, setting);
}

/** Returns the change of the agent's records of adopted projects after a successful move. */
function recordChange({ parts }: Move, action: Plan['action']): api.AdoptionChange {
  const records = parts.map(({ record }) => record);
  if (action === 'adopt') return { adopted: records.filter(({ networks }) => networks.length > 0) };
  return {
    undone: {
      projects: records.map(({ name }) => name),
      networks: records.flatMap(({ networks }) => networks),
    },
  };
}

/** Carries out a move. Never rejects. `turns` limits how many moves have their containers down at once. */
export async function runMove(
  move: Move,
  action: Plan['action'],
  turns: Turns,
  setting: Setting,
): Promise<Outcome> {
  const { client, signal, say } = setting;
  let journal: Journal | undefined;
  try {
    const { started, how } = await turns.take(async () => {
      signal.throwIfAborted();
      const begun = (journal = await beginJournal(move, action, setting));
      writeFiles('after', begun);
      const configs: ComposeConfig[] = [];
      for (const part of move.parts) configs.push(...(await confirmFiles(part, action, setting)));
      await updateHashes(begun, configs, setting);
      const forward = reaching(begun, setting, signal);
      await reach('after', begun, forward);
      return { started: begun, how: forward };
    });
    const changed = await check('after', started, how);
    if (changed.length > 0 && !setting.isForced)
      throw new CommandError(`${changed.join('; ')} (--force accepts that)`);
    for (const line of changed) say(started.title, line);
    await how.restarter.placeholders.remove();
    await warnAboutLostMacs(started, setting);
    await client.call('changeAdoption', { body: { end: journalId(started), ...recordChange(move, action) } });
    return { result: 'moved' };
  } catch (error) {
    const reason = signal.aborted ? 'interrupted' : (error as Error).message;
    if (journal === undefined) return { result: 'undone', reason };
    say(journal.title, `${reason}; going back`);
    return goBack(journal, setting).then(
      () => ({ result: 'undone', reason }),
      (failure: Error) => ({ result: 'failed', reason: `${reason}; on the way back: ${failure.message}` }),
    );
  }
}
