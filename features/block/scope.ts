/** Which packets of its addresses a list drops. Pure. */
import { createHash } from 'node:crypto';

import { BlockFlag, type BlockRule } from '../../bpf/index.ts';
import type { Frontend } from '../../network/datapath/index.ts';
import { invalidList } from './parse/entry.ts';
import { dropsAll, type Scope } from './scope-text.ts';

/** A connection with a listed address. */
export type Contact =
  | 'outgoing'
  /** With `isBehind`, the port is that of a container, to which ports of the host may lead. */
  | { protocol: number; port: number; isBehind?: boolean };

interface Ports {
  protocol: number;
  first: number;
  last: number;
}

const PROTOCOLS: Record<string, number[]> = { tcp: [6], udp: [17], sctp: [132], '': [6, 17] };
const ALL_PORTS: Ports = { protocol: 0, first: 0, last: 0 };
const LAST_PORT = 65_535;
/** BLOCK_RULES in block-scope.h. */
export const RULE_ROOM = 64;
/** @limit block lists | ranges in `--ports` of all lists, for each protocol | The change is refused. */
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

/** Returns the scope that the options of a command ask for. Throws UserError BLOCK_LIST_INVALID. */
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

/** Returns the number that lists with this scope have in the maps. It stays the same when other lists come and go. */
export function groupNumber(scope: Scope): number {
  if (scope.inbound !== true && scope.ports === undefined) return 0;
  return createHash('sha256').update(`${scope.inbound} ${scope.ports}`).digest().readUIntBE(0, 3) || 1;
}

const covers = ({ protocol, first, last }: Ports, to: { protocol: number; port: number }): boolean =>
  protocol === 0 || (protocol === to.protocol && to.port >= first && to.port <= last);

function hostPorts({ ports }: Scope): Ports[] {
  return ports === undefined ? [ALL_PORTS] : parsePorts(ports);
}

/** Returns the ports of the containers to which the scope's ports lead. */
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
  if (scope.set === true || contact === 'outgoing') return dropsAll(scope);
  const ranges = contact.isBehind === true ? backendPorts(scope, frontends) : hostPorts(scope);
  return ranges.some((range) => covers(range, contact));
}

/**
 * Returns the rules of the programs for these scopes. If the ports of backends do not fit, relayed clients are blocked on
 * all ports. Throws UserError BLOCK_LIST_INVALID.
 */
export function scopeRules(scopes: readonly Scope[], frontends: readonly Frontend[]): BlockRule[] {
  const groups = new Map(scopes.map((scope) => [groupNumber(scope), scope]));
  groups.delete(0);
  const rules = (way: number, portsOf: (scope: Scope) => Ports[]): BlockRule[] =>
    [...groups].flatMap(([group, scope]) => {
      const flags = way | (scope.inbound === true ? BlockFlag.BLOCK_OPENS : 0);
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
