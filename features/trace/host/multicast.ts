/** Tells the user of a trace that broadcast and multicast end at the host, which a verdict for the address does not show. */
import { addressBytes, ipFamily, lastAddress, parseCidr } from '../../../base/core/index.ts';

const NOTE =
  "broadcast and multicast end at the sender's host: they reach its sockets and its containers on the sender's network, " +
  'if policy allows the traffic to their addresses, and no container of another host';

/** Returns the note for a destination that is a multicast group or a broadcast address, as of one of `subnets`. */
export function multicastNote(address: string | undefined, subnets: readonly string[]): string | undefined {
  if (address === undefined) return undefined;
  const bytes = addressBytes(address);
  if (ipFamily(address) === 6) return bytes[0] === 0xff ? NOTE : undefined;
  const broadcasts = ['0.0.0.0/0', ...subnets].map((each) => lastAddress(parseCidr(each)));
  return bytes[12]! >> 4 === 0xe || broadcasts.includes(address) ? NOTE : undefined;
}
