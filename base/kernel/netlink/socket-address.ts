/**
 * The constants and the address structs of the C socket API. weir calls libc directly for the kinds of sockets and the
 * options that Node does not offer, and has to pass these as numbers and bytes.
 */
import { addressBytes, ipFamily } from '../../core/index.ts';

export const AF_INET = 2;
export const AF_INET6 = 10;
export const SOCK_STREAM = 1;
export const SOCK_DGRAM = 2;
export const SOCK_CLOEXEC = 0o2000000;
export const SOCK_NONBLOCK = 0o4000;
export const SOL_SOCKET = 1;

/** Encodes struct sockaddr_in or sockaddr_in6. */
export function socketAddress(address: string, port: number): Buffer {
  const isIpv4 = ipFamily(address) === 4;
  const bytes = Buffer.alloc(isIpv4 ? 16 : 28);
  bytes.writeUInt16LE(isIpv4 ? AF_INET : AF_INET6);
  bytes.writeUInt16BE(port, 2);
  if (isIpv4) addressBytes(address).copy(bytes, 4, 12);
  else addressBytes(address).copy(bytes, 8);
  return bytes;
}
