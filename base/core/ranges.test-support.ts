/** An oracle for address ranges that shares no code with weir's own. */
import { BlockList, isIPv6 } from 'node:net';

/** Whether a CIDR, or a single address, contains an address. */
export function contains(cidr: string, address: string): boolean {
  const [base = '', length = isIPv6(base) ? '128' : '32'] = cidr.split('/');
  const [list, family] = [new BlockList(), isIPv6(base) ? 'ipv6' : 'ipv4'] as const;
  list.addSubnet(base, Number(length), family);
  return isIPv6(base) === isIPv6(address) && list.check(address, family);
}
