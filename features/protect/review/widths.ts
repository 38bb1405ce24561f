/**
 * Offers other ways to allow an entry of the review than its own name and port. Without them, the review never ends for a
 * service whose next name or port is another one.
 */
import type { api } from '../../../base/core/index.ts';
import { splitItem } from '../../../policy/index.ts';
import { isSharedPattern, portRanges } from '../../suggest/index.ts';
import { INTERNET, isDnsEntry } from '../entries.ts';
import { listedSelector } from '../gaps.ts';
import { includes, type Line } from '../protection.ts';
import { containerAt, isToInternet, LOOKUP, type Sighting } from './sighting.ts';

/** The ports from which servers choose one for a transfer, as in passive FTP. */
const HIGH_PORTS = { first: 1024, last: 65_535 };

export interface Width extends Omit<api.ReviewWidth, 'allows'> {
  lines: Line[];
}

const withPeer = (line: Line, peer: string): Line => ({
  ...line,
  entry: peer + line.entry.slice(splitItem(line.entry).peer.length),
});

function ofName({ server, port }: Sighting, line: Line): Width[] {
  const pattern = server.replace(/^[^.]*/, '*');
  // A pattern under which strangers can get a name needs `--add`, which asks first.
  const isOwn = pattern.slice(2).includes('.') && !isSharedPattern(pattern);
  return [
    ...(port === LOOKUP
      ? [{ name: 'https' as const, lines: [{ ...line, entry: `${server}:443/tcp` }] }]
      : []),
    ...(isOwn ? [{ name: 'pattern' as const, lines: [withPeer(line, pattern)] }] : []),
  ];
}

function ofInternet({ port }: Sighting, line: Line): Width {
  const own = port === LOOKUP ? { ...line, entry: INTERNET } : withPeer(line, INTERNET);
  return { name: 'internet', lines: [own], note: 'every public server, but not the LAN or the host' };
}

/** A client outside gets only a range that the server publishes. */
function ofRange(
  { flow }: Sighting,
  allow: readonly Line[],
  listed: readonly api.ListedContainer[],
): Width[] {
  const { port, protocol } = splitItem(allow[0]!.entry);
  const server = containerAt(flow!.destination)?.selector;
  const published = listed.flatMap((each) =>
    server && includes(server, listedSelector(each)) ? portRanges(each.ports, 'port') : [],
  );
  const ranges = [
    ...published.filter((each) => each.protocol === protocol),
    ...(containerAt(flow!.source) ? [HIGH_PORTS] : []),
  ];
  const range = ranges.find(
    ({ first, last }) => first < last && first <= Number(port) && Number(port) <= last,
  );
  if (range === undefined) return [];
  const lines = allow.map((line) => ({
    ...line,
    entry: line.entry.replace(`:${port}/`, `:${range.first}-${range.last}/`),
  }));
  return [{ name: 'range', lines }];
}

/** `allow` has the lines for the entry itself. Those for a request, a ping, or a container with its own rules stay as they are. */
export function findWidths(
  sighting: Sighting,
  allow: readonly Line[],
  listed: readonly api.ListedContainer[],
): Width[] {
  const isPlain = ({ action, entry }: Line): boolean => action === 'allow' && !/ |\/icmp$/.test(entry);
  const { flow, isFolded, kind, port } = sighting;
  if (flow === undefined || flow.broadcast || isFolded || allow.length === 0 || !allow.every(isPlain))
    return [];
  const egress = allow.find(({ direction }) => direction === 'egress');
  // In a trial, the connection that follows a lookup has its own entry.
  const leadsOut = egress !== undefined && isToInternet(flow) && !(kind === 'trial' && port === LOOKUP);
  return [
    ...(egress && isDnsEntry(egress.entry) ? ofName(sighting, egress) : []),
    ...ofRange(sighting, allow, listed),
    ...(leadsOut ? [ofInternet(sighting, egress)] : []),
  ];
}
