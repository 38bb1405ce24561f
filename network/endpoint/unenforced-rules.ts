/**
 * Compares the running containers that have rules in their labels with the endpoints. A runtime has many ways to give a
 * container a network without calling weir, so this looks at the network namespace that the container has got.
 */
import { readFileSync, statSync } from 'node:fs';
import { denyLabels, readPolicyTexts } from '../../policy/index.ts';
import { type Datapath, SandboxLink } from '../datapath/index.ts';
import type { Container, Runtime } from './contract.ts';
import type { Endpoints } from './endpoints.ts';
import type { Guests } from './guests.ts';
import type { Labels } from './image-labels.ts';

export interface RunningWorkload {
  /** As in `Container`. */
  id: string;
  name: string;
  /** With those of its image. */
  labels: Labels;
  /** Any of its processes. */
  pid: number;
}

export interface EnforcementSources {
  endpoints: Pick<Endpoints, 'containers' | 'sandboxes'>;
  guests: Pick<Guests, 'all'>;
  runtime: Pick<Runtime, 'namespaceOf'>;
  datapath: Pick<Datapath, 'endpoints'>;
}

/** Returns one line for each of the containers whose rules no endpoint enforces. `runtime` names it in them: "Podman". */
export function unenforcedRules(
  runtime: string,
  running: readonly RunningWorkload[],
  sources: EnforcementSources,
): string[] {
  const connected = new Set(sources.endpoints.containers().map(({ id }) => id));
  const others = running.filter(({ id, labels }) => !connected.has(id) && hasRules(labels));
  if (others.length === 0) return [];
  const owners = ownersByNamespace(sources);
  return others.flatMap((container) => {
    const inode = readInode(`/proc/${container.pid}/ns/net`);
    const reason = owners.has(inode)
      ? faultOfGuest(container, owners.get(inode), sources)
      : faultOutside(container, inode);
    return reason === undefined ? [] : unenforcedLine(runtime, container.name, reason);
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

/** A container whose labels are not known yet is undefined. */
function ownersByNamespace({ endpoints, runtime }: EnforcementSources): Map<number, Container | undefined> {
  const entries = [...endpoints.sandboxes()].map(
    ([sandbox, container]) => [readInode(runtime.namespaceOf(sandbox) ?? ''), container] as const,
  );
  return new Map(entries.filter(([inode]) => inode !== 0));
}

function faultOfGuest(
  { id, labels, pid }: RunningWorkload,
  owner: Container | undefined,
  { guests, datapath }: EnforcementSources,
): string | undefined {
  if (owner === undefined) return undefined; // everything is denied for it
  const ofOwner: Labels = { ...owner.imageRules, ...readPolicyTexts(owner.labels) };
  if (Object.entries(readPolicyTexts(labels)).every(([direction, text]) => ofOwner[direction] === text))
    return undefined;
  if (!guests.all().some((rule) => rule.guest.id === id && rule.owner === owner.id))
    return `it is in the network namespace of ${owner.name}, so give these labels to that one`;
  const own = new Set(datapath.endpoints.list().map(({ ifindex }) => ifindex));
  const links = unlessEnded(() => new SandboxLink(`/proc/${pid}/ns/net`, '').siblings()) ?? [];
  return links.every(({ peerIndex = 0 }) => own.has(peerIndex))
    ? undefined
    : `it uses the networks of ${owner.name}, so disconnect that one from those that are not weir's`;
}

function faultOutside({ pid }: RunningWorkload, inode: number): string | undefined {
  const read = (table: string): string =>
    unlessEnded(() => readFileSync(`/proc/${pid}/net/${table}`, 'latin1')) ?? '';
  // the host may have a million routes; `route` has a heading, and nothing for the loopback device
  const hasNetwork =
    inode === readInode('/proc/self/ns/net') ||
    /\n./.test(read('route')) ||
    /(?<! lo)\n/.test(read('if_inet6'));
  return hasNetwork ? NO_WEIR_NETWORK : undefined;
}

/** Returns 0 if the namespace is gone. */
function readInode(path: string): number {
  return unlessEnded(() => statSync(path, { throwIfNoEntry: false })?.ino) ?? 0;
}

function unlessEnded<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
