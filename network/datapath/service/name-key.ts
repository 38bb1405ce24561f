/** Encodes and looks up the names in the map that name-map.ts writes. */
import { BugError } from '../../../base/core/index.ts';
import { type Maps, nameKeyOffset, nameKeySize } from '../../../bpf/index.ts';

/** The values that a map entry has for a family in which the name has no address. */
const UNSPECIFIED: ReadonlySet<string> = new Set(['0.0.0.0', '::']);
/** The suffix ".weir" as DNS messages encode it, with the label's length in place of the dot. */
const BELOW_WEIR = '\x04weir';
/** Enough for a label of 63 characters below "weir". */
const MAX_LENGTH = nameKeySize - nameKeyOffset.name;

/** Whether DNS messages can contain the name, and the datapath answers it. */
export function isMapName(name: string): boolean {
  return name.length + 1 < MAX_LENGTH && name.split('.').every((label) => /^[^A-Z]{1,63}$/.test(label));
}

/** Returns a name as in DNS messages, without the last zero: each label after a byte with its length. */
export function encodeName(name: string): string {
  if (!isMapName(name)) throw new BugError(`"${name}" is not a valid name of a service`);
  return name
    .split('.')
    .map((label) => String.fromCharCode(label.length) + label)
    .join('');
}

/**
 * Whether "weir" is the last of several labels in an encoded name. Its last bytes do not tell, because a label may
 * contain any byte, also one that looks like a length.
 */
function endsInWeir(name: string): boolean {
  let last = 0;
  for (let at = 0; at < name.length; at += 1 + name.charCodeAt(at)) last = at;
  return last > 0 && name.slice(last) === BELOW_WEIR;
}

/** The container that asks, and whether its cluster has names of other clusters. */
export interface NameClient {
  groups: readonly number[];
  isPod?: boolean;
  hasMesh?: boolean;
}

/**
 * Looks up a name in the map, as bpf/lib/dns/dns.h does. `name` is encoded as in DNS messages. Returns the addresses; null
 * if the name ends in ".weir" and does not exist; and undefined if weir does not answer for the name.
 */
export function lookUpName(
  map: Maps['name'],
  name: string,
  { groups, isPod, hasMesh }: NameClient,
): readonly string[] | null | undefined {
  const isBelowWeir = endsInWeir(name);
  if (isPod === true && !isBelowWeir) return undefined;
  if (name.length >= MAX_LENGTH && isBelowWeir && hasMesh === true) return null;
  if (name.length === 0 || name.length >= MAX_LENGTH) return undefined;
  const [found] = groups.flatMap((group) => map.get({ group, name }) ?? []);
  if (found !== undefined) return [found.ip4, found.ip6].filter((address) => !UNSPECIFIED.has(address));
  return isBelowWeir ? null : undefined;
}
