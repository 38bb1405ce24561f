/** Generates MAC addresses for containers without `--mac-address`. */
import { addressBytes, UserError } from '../../base/core/index.ts';

/**
 * Returns a locally administered unicast MAC address with the last four bytes of an IP address. A container that keeps
 * its IP address also keeps its MAC address, so neighbour caches stay valid.
 */
export function macOfAddress(address: string): string {
  const bytes = [...addressBytes(address).subarray(12)].map((byte) => byte.toString(16).padStart(2, '0'));
  return ['02', '77', ...bytes].join(':');
}

/**
 * Returns a MAC address that a container can have, in lower case. Throws UserError BAD_REQUEST or MAC_INVALID.
 * @error MAC_INVALID The address in `--mac-address` is a multicast address or consists only of zeros, so no interface
 * can have it. Use a unicast address, such as `02:11:22:33:44:55`.
 */
export function parseMac(text: string): string {
  if (!/^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/i.test(text))
    throw new UserError('BAD_REQUEST', `MAC address ${JSON.stringify(text)} is not valid`, {
      hint: 'write six bytes, for example 02:11:22:33:44:55',
    });
  const isGroup = (Number.parseInt(text.slice(0, 2), 16) & 1) === 1;
  if (isGroup || /^[0:]+$/.test(text)) {
    throw new UserError('MAC_INVALID', `MAC address ${text} cannot be used for a container`, {
      hint: 'use a unicast address, for example 02:11:22:33:44:55',
    });
  }
  return text.toLowerCase();
}
