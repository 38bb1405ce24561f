/**
 * A block list need not drop all packets from its addresses. With `weir block add --ports 22`, it drops only those to
 * that port, with `--inbound` only new inbound connections, and with `--set` none. This choice is the list's "scope".
 * This file parses it, and translates it to the rules that the BPF programs match. Lists with the same scope share a
 * "group" number in the BPF maps. Pure functions.
 *
 * `--ports` names ports of the host. That fits a "direct" client, which contacts this host. But a "relayed" client
 * contacts another host, which forwards it to a container here, so its packets have the container's port. The ports are
 * therefore also translated through the frontends. For example, if host port 8080 leads to container port 80,
 * `--ports 8080` drops a listed client's relayed packets to port 80.
 */
import { createHash } from 'node:crypto';

import { SCTP, TCP, UDP } from '../../base/core/index.ts';
import { BlockFlag, type BlockRule } from '../../bpf/index.ts';
import type { Frontend } from '../../network/datapath/index.ts';
import { invalidList } from './parse/entry.ts';
import { dropsAll, type Scope } from './scope-text.ts';

/** A connection with a listed address. */
export type Contact =
  | 'outgoing'
  /** An inbound connection. With `isBehind`, `port` is a container's port, to which published ports may forward. */
  | { protocol: number; port: number; isBehind?: boolean };

interface Ports {
  protocol: number;
  first: number;
  last: number;
}

const PROTOCOLS: Record<string, number[]> = { tcp: [TCP], udp: [UDP], sctp: [SCTP], '': [TCP, UDP] };
/** Protocol 0 matches every packet, whatever its protocol and port. */
const ALL_PORTS: Ports = { protocol: 0, first: 0, last: 0 };
const LAST_PORT = 65_535;
/** The number of rules that fit into the map: BLOCK_RULES in block-scope.h. */
export const RULE_ROOM = 64;
/**
 * @limit block lists | ports and port ranges in `--ports`, for all lists together; `22/tcp` counts once, and `22` twice
 * (TCP and UDP) | The change is refused (BLOCK_LIST_INVALID). Combine ports into ranges such as `80-90`.
 */
const MAX_RANGES = 32;

function parsePorts(text: string): Ports[] {
  return text.split(',').flatMap((item) => {
    const [, from, to = from, name = ''] = /^(\d+)(?:-(\d+))?(?:\/(tcp|udp|sctp))?$/.exec(item) ?? [];
    const [first, last] = [Number(from), Number(to)];
    if (first >= 1 && first <= last && last <= LAST_PORT)
      return PROTOCOLS[name]!.map((protocol) => ({ protocol, first, last }));
    throw invalidList(`"${item.slice(0, 50)}" is not a port`, 'write --ports 22,8000-8100/tcp,53/udp');
  });
}

/** Converts the options of a command to a scope. Throws UserError BLOCK_LIST_INVALID. */
export function parseScope(options: { [Key in keyof Scope]?: Scope[Key] | undefined }): Scope {
  const ports = options.ports
    ?.toLowerCase()
    .trim()
    .replaceAll(/[\s,]+/g, ',');
  if (ports !== undefined) parsePorts(ports);
  const scope = { ...(options.inbound === true && { inbound: true }), ...(ports && { ports }) };
  if (options.set !== true) return scope;
  if (dropsAll(scope)) return { set: true };
  throw invalidList('a set blocks nobody', 'remove --inbound and --ports; weir firewall set names the ports');
}

/**
 * Returns the group number of a scope in the maps. It is a hash, so it does not change when other lists do. It has 24
 * bits, and 0 is the group of the lists that drop all packets.
 */
export function groupNumber(scope: Scope): number {
  if (scope.inbound !== true && scope.ports === undefined) return 0;
  return createHash('sha256').update(`${scope.inbound} ${scope.ports}`).digest().readUIntBE(0, 3) || 1;
}

const covers = ({ protocol, first, last }: Ports, to: { protocol: number; port: number }): boolean =>
  protocol === 0 || (protocol === to.protocol && to.port >= first && to.port <= last);

function hostPorts({ ports }: Scope): Ports[] {
  return ports === undefined ? [ALL_PORTS] : parsePorts(ports);
}

/** Returns the container ports to which the scope's host ports are forwarded. */
function backendPorts(scope: Scope, frontends: readonly Frontend[]): Ports[] {
  if (scope.ports === undefined) return [ALL_PORTS];
  const ranges = hostPorts(scope);
  const ports = frontends
    .filter((frontend) => ranges.some((range) => covers(range, frontend)))
    .flatMap(({ protocol, targets }) => targets.map(({ port }) => ({ protocol, first: port, last: port })));
  return [...new Map(ports.map((each) => [`${each.protocol} ${each.first}`, each])).values()];
}

/** Whether a list with this scope prevents a connection. */
export function prevents(scope: Scope, contact: Contact, frontends: readonly Frontend[]): boolean {
  // A set prevents nothing. An outgoing connection fails only if the list drops all packets, and so its replies.
  if (scope.set === true || contact === 'outgoing') return dropsAll(scope);
  const ranges = contact.isBehind === true ? backendPorts(scope, frontends) : hostPorts(scope);
  return ranges.some((range) => covers(range, contact));
}

/**
 * Returns the rules of the programs for these scopes. A relayed client needs one rule for each container port that the
 * scope's host ports lead to. If those exceed `RULE_ROOM`, listed clients that are relayed are blocked on all ports
 * instead. Throws UserError BLOCK_LIST_INVALID.
 */
export function scopeRules(scopes: readonly Scope[], frontends: readonly Frontend[]): BlockRule[] {
  const groups = new Map(scopes.map((scope) => [groupNumber(scope), scope]));
  // Group 0 drops all packets, and needs no rule.
  groups.delete(0);
  const rules = (pathFlag: number, portsOf: (scope: Scope) => Ports[]): BlockRule[] =>
    [...groups].flatMap(([group, scope]) => {
      // With BLOCK_OPENS, a rule applies only to packets that open a connection.
      const flags = pathFlag | (scope.inbound === true ? BlockFlag.BLOCK_OPENS : 0);
      return portsOf(scope).map((ports) => ({ group, flags, ...ports }));
    });
  const direct = rules(BlockFlag.BLOCK_DIRECT, hostPorts);
  if (direct.length > MAX_RANGES)
    throw invalidList(
      `the lists would have more than ${MAX_RANGES} ports of TCP and UDP`,
      'write ranges, as in 80-90',
    );
  const relayed = rules(BlockFlag.BLOCK_RELAYED, (scope) => backendPorts(scope, frontends));
  const fits = direct.length + relayed.length <= RULE_ROOM;
  return [...direct, ...(fits ? relayed : rules(BlockFlag.BLOCK_RELAYED, () => [ALL_PORTS]))];
}
