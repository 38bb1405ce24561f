/**
 * Names the maps (lookup tables) with which HAProxy decides whether to intercept a TLS connection, and formats their
 * lines. To intercept is to decrypt, so that HAProxy can check the requests or add a secret. interception-plan.ts fills
 * the maps, and the configuration of interception-config.ts reads them.
 *
 * A "site" is a group of intercepted server names with the same HTTP rules. For example, this line of `NAMES_MAP` leads
 * slot 513's connections for api.example.com at 192.0.2.1 to a site:
 *
 *     513/api.example.com/192.0.2.1 site2.map/fa12…/cabf…/list0
 *
 * The value has the map with the site's HTTP rules, the ID of these rules, the site's "origin" (its TLS settings
 * towards the server), and the internal listener that has the certificate for the name.
 */
import { isIP, SocketAddress } from 'node:net';
import { serverNameBranch } from './branch.ts';

/** The map from `SLOT/NAME/ADDRESS` to a site. It also has the lines of `passthroughLines`. */
export const NAMES_MAP = 'names.map';
/** The map of name patterns, for the handshakes that have no line in `NAMES_MAP`. */
export const PATTERNS_MAP = 'patterns.map';
/** The map from an HTTP slot to its origin: the TLS settings for connections to its servers. */
export const ORIGINS_MAP = 'origins.map';
/** The map of the clients whose identities have their own `server` lines; see server-sessions.ts. */
export const CLIENTS_MAP = 'clients.map';
/**
 * The maps with the HTTP rules of intercepted names. There are several, because HAProxy tries the lines of a map in
 * turn.
 */
export const RULE_MAPS = Array.from({ length: 4 }, (_, at) => `site${at}.map`);
/** The map from the ID of a site's rules to its header changes, if they are the same for all requests; see changes.ts. */
export const SECRETS_MAP = 'secrets.map';

/** The positions of the fields in a site's map value, which is `MAP/RULES/ORIGIN/LISTENER`. */
const FIELD = { map: 1, rules: 2, origin: 3, listener: 4 };

/** Returns the expression for a field of the site that HAProxy has found for a connection or request. */
export function siteField(field: keyof typeof FIELD): string {
  return `var(txn.site),field(${FIELD[field]},/)`;
}

/** The value for a name that is refused. */
export const REFUSED = 'refused';
/** The value for a name of `weir.egress-deny`. The rule lookups refuse it later, so that its record names the rule. */
export const DENIED = 'denied';
/**
 * The value of the last line in `PATTERNS_MAP`, which matches everything. When the map is replaced, HAProxy briefly has
 * the new lines after the old ones. Without this line, a lookup that went past the old lines would continue among the
 * new ones, and could skip the first that fits.
 */
export const NO_SITE = '-';
/** The name of the origin for servers that get plain HTTP. */
export const PLAIN = 'plain';

/**
 * The key suffix in `NAMES_MAP` for names that are no longer intercepted, but may still have open connections. Only the
 * requests on those connections look it up; new handshakes do not.
 */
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

/**
 * Returns the lines that limit connections without interception to these addresses: one for the slot, and one for each
 * address.
 */
export function passthroughLines(slot: number, addresses: readonly string[]): string[] {
  return [`${slot} listed`, ...canonical(addresses).map((address) => `${slot}/${address} listed`)];
}

/** Returns the valid addresses in their canonical form, because the maps compare them as text with HAProxy's `dst`. */
function canonical(addresses: readonly string[]): string[] {
  return addresses
    .filter((address) => isIP(address) !== 0)
    .map((address) =>
      address.includes(':') ? new SocketAddress({ address, family: 'ipv6' }).address : address,
    );
}

/** Returns a line of `PATTERNS_MAP`. The empty pattern matches every name, and a handshake without one. */
export function patternLine(slot: number, pattern: string, value: string): string {
  const name = pattern === '' ? '' : serverNameBranch({ rule: 0, match: pattern }).tokens.join('');
  return String.raw`\A${slot}\n${name} ${value}`;
}
