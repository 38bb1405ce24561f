/**
 * A block list can drop all packets from its addresses, or only some: `weir block` has `--inbound` and `--ports` for
 * that, and a list made with `--set` only names addresses for the host firewall. This choice is the list's "scope".
 * This file has its type, and its description for messages and tables.
 */
import type { api } from '../../base/core/index.ts';

/** Without any field, the list drops all packets. `ports` is as `parseScope` returns it. */
export type Scope = Pick<api.BlockList, 'set' | 'inbound' | 'ports'>;

export function dropsAll({ set, inbound, ports }: Scope): boolean {
  return set !== true && inbound !== true && ports === undefined;
}

/** Returns what a list drops, as in "new inbound connections to port 22". */
export function scopeText({ set, inbound, ports }: Scope): string {
  if (set === true) return 'nothing: it is a set';
  const what = inbound === true ? 'new inbound connections' : 'packets';
  if (ports === undefined) return inbound === true ? what : 'all packets';
  return `${what} to ${/[,-]/.test(ports) ? 'ports' : 'port'} ${ports}`;
}
