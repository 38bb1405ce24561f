/**
 * Performs a "move" of `weir adopt`, which switches a Compose project's networks between Docker's bridge driver and
 * weir. It works from the move's journal (journal.ts), which describes the Compose files, the networks and the affected
 * containers ("members") at both "ends": `before` and `after`. This file brings the host to either end.
 *
 * Docker cannot change the driver of a network, and Compose would recreate the containers of a network that it
 * replaces. But a stopped container can be connected to another network, and keeps its file system and its volumes. So
 * a move stops the containers, replaces each network by one with the same name and subnets, connects them again, and
 * starts them.
 *
 * Each step checks the current state, and does only what is missing. The same code therefore makes a move, undoes it
 * after a failed check, and cleans up after a power cut in the middle of either. For example, if the power fails right
 * after the bridge `shop_default` was removed, `reach('before', …)` finds no such network, creates it from the journal,
 * and connects and starts its containers.
 */
import { CommandError } from '../../../base/command/index.ts';
import { adoptedKeys, readText, withDrivers, writeText } from '../compose/files.ts';
import { hooksOf } from '../compose/hooks.ts';
import { NotEditable } from '../compose/marked-lines.ts';
import type { ComposeConfig } from '../compose/program.ts';
import { type Container, type Docker, endpointsOf, type NetworkSpec } from '../docker.ts';
import { answeringPorts, untilAsBefore, untilChecked, type Waiting } from './checks.ts';
import { addressOutlook, networksAfter } from './free-addresses.ts';
import {
  affectedAmong,
  type End,
  type FileChange,
  type Journal,
  MAC_OPTION,
  type Member,
  toMember,
  withGuests,
} from './journal.ts';
import { byAddress, dependsOnIn, inOrder, startOrder } from './order.ts';
import { changedAddresses, type Restarter } from './restarter.ts';

/** How often a container restarts once more because it lacks its address or the effects of its hooks. */
const MOST_CORRECTIONS = 2;
const OTHER_END = { before: 'after', after: 'before' } as const;

/**
 * Returns the text that a file has before or after the move; undefined if it does not exist then. It keeps the drivers
 * that the change does not concern. Throws CommandError if the file cannot be edited.
 */
export function textAt(end: End, change: FileChange): string | undefined {
  const text = readText(change.path);
  try {
    const others = adoptedKeys(text).filter((key) => !change[OTHER_END[end]].includes(key));
    return withDrivers(text, [...new Set([...others, ...change[end]])], change.version);
  } catch (error) {
    if (error instanceof NotEditable) throw new CommandError(`cannot edit ${change.path}: ${error.message}`);
    throw error;
  }
}

/** Writes the Compose files as they are at one end of the move. Throws CommandError. */
export function writeFiles(end: End, { files }: Journal): void {
  for (const change of files) {
    const text = textAt(end, change);
    if (text !== readText(change.path)) writeText(change.path, text);
  }
}

/** Returns the containers that a move of these networks concerns, as they are now. `leaving` is from `leavingWeir`. */
export async function findMembers(
  docker: Docker,
  networks: readonly string[],
  configs: readonly ComposeConfig[],
  leaving: readonly string[] = [],
): Promise<Member[]> {
  const host = {
    containers: await docker.inspectAll(),
    networks: networksAfter(await docker.networks(), leaving),
  };
  const affected = affectedAmong(host.containers, networks);
  const order = startOrder(affected, dependsOnIn(configs));
  const describe = async (container: Container): Promise<Member> => ({
    ...toMember(container, networks),
    follows: order.get(container.Id) ?? [],
    addresses: addressOutlook(container, host).kept,
    hooks: hooksOf(container, configs),
    // Skip the port check if the container has ingress rules: they had no effect on a bridge, but may deny the host
    // now.
    ports: 'weir.ingress' in (container.Config.Labels ?? {}) ? [] : await answeringPorts(container),
  });
  return Promise.all(affected.map(describe));
}

export interface Reaching extends Waiting {
  restarter: Restarter;
  /** Called with a short description at the start of each phase. */
  onPhase: (text: string) => void;
}

function throwIfFailed(failures: readonly string[], signal: AbortSignal | undefined): void {
  signal?.throwIfAborted();
  if (failures.length > 0) throw new CommandError(failures.join('; '));
}

/** Returns the networks to which a member is not connected, or only to the old network of that name. */
function staleNetworks(member: Member, container: Container, ids: ReadonlyMap<string, string>): string[] {
  return Object.keys(member.endpoints).filter((name) => {
    const endpoint = endpointsOf(container)[name];
    return !ids.has(name) || endpoint === undefined || !['', ids.get(name)].includes(endpoint.NetworkID);
  });
}

/** Stops a container. One with `--rm` (`staysUp`) is only disconnected, because a stop would remove it. */
async function stop(
  member: Member,
  { docker, restarter }: Reaching,
  replaced: readonly string[],
): Promise<void> {
  const container = await docker.inspect(member.id);
  if (container?.State.Running !== true) return;
  if (member.staysUp) {
    for (const name of replaced) if (name in endpointsOf(container)) await docker.disconnect(name, member.id);
    return;
  }
  if (container.State.Paused) await docker.change(member.id, 'unpause');
  await restarter.stop(member);
}

async function connect(
  member: Member,
  docker: Docker,
  specs: readonly NetworkSpec[],
  ids: ReadonlyMap<string, string>,
): Promise<void> {
  const container = await docker.inspect(member.id);
  if (container === undefined) return;
  for (const name of staleNetworks(member, container, ids)) {
    const settings = member.endpoints[name]!;
    // The option for the MAC address is only for weir's driver, so a bridge does not get it.
    const { [MAC_OPTION]: _mac, ...others } = settings.DriverOpts ?? {};
    const isBridge = specs.some(({ Name, Driver }) => Name === name && Driver === 'bridge');
    await docker.connect(name, member.id, isBridge ? { ...settings, DriverOpts: others } : settings);
  }
}

async function start(member: Member, members: readonly Member[], how: Reaching): Promise<void> {
  const container = await how.docker.inspect(member.id);
  if (member.state === 'stopped' || container === undefined) return;
  for (const { id, mustBeHealthy } of member.follows)
    if (mustBeHealthy && members.some((each) => each.id === id && each.wasHealthy))
      await untilChecked(id, how);
  how.signal?.throwIfAborted();
  if (!container.State.Running) await how.restarter.start(member);
  if (member.state === 'paused' && !container.State.Paused) await how.docker.change(member.id, 'pause');
}

/** Returns the IDs of the networks that have the wanted driver, by name. */
async function networksWithWantedDriver(
  docker: Docker,
  specs: readonly NetworkSpec[],
): Promise<Map<string, string>> {
  const isRight = ({ Name, Driver, IPAM }: NetworkSpec): boolean =>
    specs.some((spec) => spec.Name === Name && spec.Driver === Driver && spec.IPAM.Driver === IPAM.Driver);
  return new Map((await docker.networks()).filter(isRight).map(({ Name, Id }) => [Name, Id]));
}

async function replaceNetwork(spec: NetworkSpec, docker: Docker): Promise<void> {
  try {
    for (const { Name, Id } of await docker.networks())
      if (Name === spec.Name) await docker.removeNetwork(Id);
    await docker.createNetwork(spec);
  } catch (cause) {
    throw new CommandError(`network ${spec.Name}: ${(cause as Error).message}`, { cause });
  }
}

/** Stops members before those that they depend on. Resolves to the failures. */
function stopAll(members: readonly Member[], networks: readonly string[], how: Reaching): Promise<string[]> {
  const later = ({ id }: Member): Member[] =>
    members.filter(({ follows }) => follows.some((each) => each.id === id));
  return inOrder(members, later, async (member) =>
    how.signal?.aborted ? undefined : stop(member, how, networks),
  );
}

/** Starts members after those that they depend on, and connects those that have kept running. Resolves to the failures. */
async function startAll(
  members: readonly Member[],
  specs: readonly NetworkSpec[],
  how: Reaching,
): Promise<string[]> {
  const ids = await networksWithWantedDriver(how.docker, specs);
  const run = (group: readonly Member[]): Promise<string[]> =>
    inOrder(
      byAddress(group),
      ({ follows }) => group.filter(({ id }) => follows.some((each) => each.id === id)),
      (member) =>
        member.staysUp
          ? how.restarter.withAddresses(member, () => connect(member, how.docker, specs, ids))
          : start(member, members, how),
    );
  // A container in a restart loop had no address, and would take that of another one. So it starts last.
  const looping = members.filter(({ state }) => state === 'restarting');
  return [...(await run(members.filter((each) => !looping.includes(each)))), ...(await run(looping))];
}

/**
 * Brings networks and containers to one end of the move. Rejects with CommandError, or with the reason of the signal.
 * Without a signal, as during a rollback, it continues after a failure, so that as many containers as possible run
 * again.
 */
export async function reach(end: End, { networks, members }: Journal, how: Reaching): Promise<void> {
  const { docker, signal, onPhase } = how;
  const specs = networks.map((each) => each[end]);
  const finished = await networksWithWantedDriver(docker, specs);
  const replaced = specs.filter(({ Name }) => !finished.has(Name));
  const names = replaced.map(({ Name }) => Name);
  const failures: string[] = [];
  // Collects failures. A move (with a signal) stops at the first phase that fails; a rollback continues.
  const collectFailures = (found: readonly string[]): void => {
    failures.push(...found);
    if (signal !== undefined) throwIfFailed(failures, signal);
  };
  if (replaced.length > 0) {
    onPhase('stopping containers');
    collectFailures(await stopAll(members, names, how));
    onPhase('replacing networks');
    for (const spec of replaced)
      collectFailures(
        await replaceNetwork(spec, docker).then(
          () => [],
          (error: Error) => [error.message],
        ),
      );
  }
  const ids = await networksWithWantedDriver(docker, specs);
  // Connect only the stopped containers now. A running one gets its address at once, so it is connected below, after
  // the containers with fixed addresses have started.
  collectFailures(
    await inOrder(
      members.filter(({ staysUp }) => !staysUp),
      () => [],
      (member) => connect(member, docker, specs, ids),
    ),
  );
  if (members.some(({ state }) => state !== 'stopped')) onPhase('starting containers');
  collectFailures(await startAll(members, specs, how));
  throwIfFailed(failures, signal);
}

/** Rejects with CommandError unless the members that were running work as before. The first failure ends the wait. */
async function untilAllAsBefore({ members }: Journal, how: Reaching): Promise<void> {
  const running = members.filter(({ state }) => state === 'running');
  if (running.length === 0) return;
  how.onPhase('checking health and ports');
  const failed = new AbortController();
  // During a rollback there is no signal, so one failure does not cut short the wait and restarts of the others.
  const signal = how.signal && AbortSignal.any([how.signal, failed.signal]);
  const failures = await inOrder(
    running,
    () => [],
    (member) =>
      untilAsBefore(member, { ...how, signal }, () => how.restarter.start(member)).catch((error: Error) => {
        if (signal?.aborted) return;
        failed.abort();
        throw error;
      }),
  );
  throwIfFailed(failures, how.signal);
}

/**
 * Rejects with CommandError unless the members work as before, and resolves to a line for each address that has changed.
 * A container that has crashed meanwhile was restarted by Docker, with any address and without its hooks. It restarts
 * once more, now that the others are up.
 */
export async function check(end: End, journal: Journal, how: Reaching): Promise<string[]> {
  const members = new Map(
    journal.members.filter(({ state }) => state !== 'stopped').map((each) => [each.id, each]),
  );
  const memberOf = ({ Id }: Container): Member => members.get(Id)!;
  const changesOf = (each: Container): string[] => changedAddresses(memberOf(each), each);
  const specs = journal.networks.map((each) => each[end]);
  for (let corrections = 0; ; corrections++) {
    await untilAllAsBefore(journal, how);
    const running = (await how.docker.inspectAll([...members.keys()])).filter(
      (each) => each.State.Running && memberOf(each).state !== 'restarting',
    );
    const unhooked = running.filter((each) => how.restarter.lacksHooks(memberOf(each), each));
    const wrong = running.filter((each) => unhooked.includes(each) || changesOf(each).length > 0);
    if (wrong.length === 0 || corrections === MOST_CORRECTIONS) {
      throwIfFailed(
        unhooked.map((each) => `${memberOf(each).name}: restarts after its post_start hook`),
        how.signal,
      );
      return wrong.flatMap(changesOf);
    }
    const again = withGuests(wrong, running).map(memberOf);
    how.onPhase(`restarting ${again.map(({ name }) => name).join(', ')} once more`);
    const failures = await stopAll(
      again,
      specs.map(({ Name }) => Name),
      how,
    );
    throwIfFailed([...failures, ...(await startAll(again, specs, how))], how.signal);
  }
}
