/**
 * Parses and formats a port of a service that is published on one address instead of all addresses of the host. In
 * `--publish 192.168.1.245:53`, the user names the address. In `weir.publish=lan:80:80`, `lan` is the name of a range
 * from which the service gets a floating address, one that can move between hosts.
 */
import { addressNumber, ipFamily, tryAddress } from '../../../base/core/index.ts';
import { invalid, parsePort } from '../port.ts';

export interface FloatingPort {
  /** The name of a range, an address of a range, or an address of the host. */
  on: string;
  port: number;
  /** Whether only containers of other hosts declare it. */
  isRemote?: true;
}

/**
 * The name of a range of floating addresses. It begins with a letter and has no dot or colon, unlike ports and
 * addresses.
 */
export const RANGE_NAME = /^[a-z]([a-z0-9_-]{0,61}[a-z0-9])?$/;

/** Parses "RANGE:PORT", "ADDRESS:PORT" or "[ADDRESS]:PORT". Throws UserError SERVICE_INVALID. */
export function parseFloatingPort(text: string, where: string): FloatingPort {
  const at = text.lastIndexOf(':');
  return { on: parseRangeOrAddress(text.slice(0, at), where), port: parsePort(text.slice(at + 1), where) };
}

function parseRangeOrAddress(text: string, where: string): string {
  if (RANGE_NAME.test(text)) return text;
  const [, bracketed] = /^\[(.*)\]$/.exec(text) ?? [];
  const address = tryAddress(bracketed ?? text);
  const given = `${where}: ${JSON.stringify(text.slice(0, 80))}`;
  if (address === undefined)
    throw invalid(`${given} is neither the name of a range nor an address`, hintFor(text));
  if ((ipFamily(address) === 6) !== (bracketed !== undefined))
    throw invalid(
      `${given}: only IPv6 addresses have brackets, and they need them`,
      `write ${withBrackets(address)}`,
    );
  if (address === '0.0.0.0' || addressNumber(address) === 0n)
    throw invalid(`${given} is not a single address`, 'omit it to publish on all addresses of the host');
  return address;
}

function hintFor(text: string): string {
  const lower = text.toLowerCase();
  return RANGE_NAME.test(lower)
    ? `write ${lower}`
    : 'write a name of `weir floating list`, 192.0.2.10 or [2001:db8::10]';
}

function withBrackets(on: string): string {
  return ipFamily(on) === 6 ? `[${on}]` : on;
}

/** Returns "lan:80" or "[fd00::1]:80". */
export function floatingText({ on, port }: FloatingPort): string {
  return `${withBrackets(on)}:${port}`;
}

/** Returns each port once. A port counts as remote only if this host does not declare it too. */
export function uniqueFloating(ports: readonly FloatingPort[]): FloatingPort[] {
  const unique = new Map<string, FloatingPort>();
  for (const port of ports)
    if (port.isRemote === undefined || !unique.has(floatingText(port))) unique.set(floatingText(port), port);
  return [...unique.values()];
}
