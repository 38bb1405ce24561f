/**
 * Finds running containers that have rules in their labels which nothing enforces, so that `weir status` can warn. An
 * example is a Podman container with `weir.egress` that runs with `--network host`.
 *
 * A runtime has many ways to give a container a network without calling weir, so this file checks which network
 * namespace the container really has.
 */
import { readFileSync, statSync } from 'node:fs';
import { unlessGone } from '../../base/core/index.ts';
import { denyLabels, readPolicyTexts } from '../../policy/index.ts';
import { type Datapath, SandboxLink } from '../datapath/index.ts';
import type { Container, Runtime } from './contract.ts';
import type { Endpoints } from './endpoints.ts';
import type { Guests } from './guests.ts';
import type { Labels } from './image-labels.ts';

export interface RunningWorkload {
  /** The same as `Container.id`. */
  id: string;
  name: string;
  /** Its labels, including those of its image. */
  labels: Labels;
  /** The ID of any of its processes. */
  pid: number;
}

export interface EnforcementSources {
  endpoints: Pick<Endpoints, 'containers' | 'sandboxes'>;
  guests: Pick<Guests, 'all'>;
  runtime: Pick<Runtime, 'namespaceOf'>;
  datapath: Pick<Datapath, 'endpoints'>;
}

/**
 * Returns one line for each container whose rules no endpoint enforces. `runtime` is the name for these lines, such as
 * "Podman".
 */
export function unenforcedRules(
  runtime: string,
  running: readonly RunningWorkload[],
  sources: EnforcementSources,
): string[] {
  const connected = new Set(sources.endpoints.containers().map(({ id }) => id));
  const withoutEndpoint = running.filter(({ id, labels }) => !connected.has(id) && hasRules(labels));
  if (withoutEndpoint.length === 0) return [];
  const owners = ownersByNamespace(sources);
  return withoutEndpoint.flatMap((container) => {
    const inode = readInode(`/proc/${container.pid}/ns/net`);
    const reason = owners.has(inode)
      ? faultOfGuest(container, owners.get(inode), sources)
      : faultOutside(container, inode);
    const more =
      runtime === 'Docker' && reason === NO_WEIR_NETWORK ? ', or for a bridge run `weir bridges on`' : '';
    return reason === undefined ? [] : unenforcedLine(runtime, container.name, reason + more);
  });
}

export const NO_WEIR_NETWORK =
  'it is on no weir network, so create it or its pod again with --network and a network of `weir network list`, or without these labels';

export function unenforcedLine(runtime: string, name: string, reason: string): string {
  return `the rules in the labels of ${runtime}'s container ${name} do not apply: ${reason}`;
}

export function hasRules(labels: Labels): boolean {
  return Object.keys(readPolicyTexts(labels)).length + denyLabels(labels).length > 0;
}

/**
 * Returns the containers by the inode of their network namespace. The value is undefined if the labels are not known
 * yet.
 */
function ownersByNamespace({ endpoints, runtime }: EnforcementSources): Map<number, Container | undefined> {
  const entries = [...endpoints.sandboxes()].map(
    ([sandbox, container]) => [readInode(runtime.namespaceOf(sandbox) ?? ''), container] as const,
  );
  return new Map(entries.filter(([inode]) => inode !== 0));
}

/**
 * Returns why the rules of a container that uses the network namespace of `owner` do not apply; undefined if there is
 * nothing to report.
 */
function faultOfGuest(
  { id, labels, pid }: RunningWorkload,
  owner: Container | undefined,
  { guests, datapath }: EnforcementSources,
): string | undefined {
  if (owner === undefined) return undefined; // The owner still has the identity `init`, which is denied by default.
  const ofOwner: Labels = { ...owner.imageRules, ...readPolicyTexts(owner.labels) };
  if (Object.entries(readPolicyTexts(labels)).every(([direction, text]) => ofOwner[direction] === text))
    return undefined;
  if (!guests.all().some((rule) => rule.guest.id === id && rule.owner === owner.id))
    return `it is in the network namespace of ${owner.name}, so give these labels to that one`;
  const weirIfindexes = new Set(datapath.endpoints.list().map(({ ifindex }) => ifindex));
  const links = unlessGone(() => new SandboxLink(`/proc/${pid}/ns/net`, '').siblings()) ?? [];
  return links.every(({ peerIndex = 0 }) => weirIfindexes.has(peerIndex))
    ? undefined
    : `it uses the networks of ${owner.name}, so disconnect that one from those that are not weir's`;
}

/** Returns why the rules of a container outside weir's namespaces do not apply; undefined if it has no network at all. */
function faultOutside({ pid }: RunningWorkload, inode: number): string | undefined {
  const read = (table: string): string =>
    unlessGone(() => readFileSync(`/proc/${pid}/net/${table}`, 'latin1')) ?? '';
  // The host's namespace is tested first, because it may have a million routes. The file `route` has a heading, and no
  // line for the loopback device.
  const hasNetwork =
    inode === readInode('/proc/self/ns/net') ||
    /\n./.test(read('route')) ||
    /(?<! lo)\n/.test(read('if_inet6'));
  return hasNetwork ? NO_WEIR_NETWORK : undefined;
}

/** Returns 0 if the namespace is gone. */
function readInode(path: string): number {
  return unlessGone(() => statSync(path, { throwIfNoEntry: false })?.ino) ?? 0;
}
