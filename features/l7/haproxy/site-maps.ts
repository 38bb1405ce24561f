/** The maps that lead a connection to its site, and their lines. */
import { isIP, SocketAddress } from 'node:net';
import { serverNameBranch } from './branch.ts';

/** By slot, server name and address. Also has the lines of `unopenedLines`. */
export const NAMES_MAP = 'names.map';
/** For the handshakes that have no line in `NAMES_MAP`. */
export const PATTERNS_MAP = 'patterns.map';
/** The origins of HTTP slots. */
export const ORIGINS_MAP = 'origins.map';
/** The clients whose identities have `server` lines for themselves. */
export const CLIENTS_MAP = 'clients.map';
/** The rules of sites. HAProxy tries the lines of a map in turn, so there are several. */
export const RULE_MAPS = Array.from({ length: 4 }, (_, at) => `site${at}.map`);

/** Positions in the value for a site, which has slashes between them. */
export const FIELD = { map: 1, rules: 2, origin: 3, listener: 4 };
/** The value for a name that is refused. */
export const REFUSED = 'refused';
/** The value for a name of `weir.egress-deny`. The steps refuse it, so that its record has the rule. */
export const DENIED = 'denied';
/**
 * The value of the last line in `PATTERNS_MAP`, which matches everything. A lookup that went past the old lines during a
 * commit would continue among the new ones, and could skip the first that fits.
 */
export const NO_SITE = '-';
/** The origin without TLS. */
export const PLAIN = 'plain';

/** Ends the keys in `NAMES_MAP` that only requests look up, and no handshakes. */
export const DRAINING = '/draining';

export function drainingLines(
  slot: number,
  name: string,
  addresses: readonly string[],
  value: string,
): string[] {
  return canonical(addresses).map((address) => `${slot}/${name}/${address}${DRAINING} ${value}`);
}

export function nameLines(slot: number, name: string, addresses: readonly string[], value: string): string[] {
  return canonical(addresses).map((address) => `${slot}/${name}/${address} ${value}`);
}

/** Returns a line that restricts a slot to its addresses, and one for each of them. */
export function unopenedLines(slot: number, addresses: readonly string[]): string[] {
  return [`${slot} listed`, ...canonical(addresses).map((address) => `${slot}/${address} listed`)];
}

function canonical(addresses: readonly string[]): string[] {
  return addresses
    .filter((address) => isIP(address) !== 0)
    .map((address) =>
      address.includes(':') ? new SocketAddress({ address, family: 'ipv6' }).address : address,
    );
}

export function patternLine(slot: number, pattern: string, value: string): string {
  const name = pattern === '' ? '' : serverNameBranch({ rule: 0, match: pattern }).tokens.join('');
  return String.raw`\A${slot}\n${name} ${value}`;
}
