import {
  addressBits,
  addressNumber,
  cidrContains,
  cidrSize,
  ipFamily,
  prefixAround,
  UserError,
} from '../../../base/core/index.ts';
import type { Field } from '../protocol/fields.ts';

/**
 * Returns the prefix that was given as --ip-range. Podman sends its second and its last address. Throws UserError
 * CNI_UNSUPPORTED for a range that is no prefix.
 */
export function readLeaseRange(range: Field): string {
  const [start, end] = [range.get('start_ip').address(), range.get('end_ip').address()];
  let length: number = addressBits(ipFamily(start));
  while (length > 0 && !cidrContains(prefixAround(start, length), end)) length--;
  const prefix = prefixAround(start, length);
  const size = cidrSize(prefix);
  if (addressNumber(start) % size <= 1n && (addressNumber(end) + 1n) % size === 0n) return prefix.text;
  throw new UserError('CNI_UNSUPPORTED', `--ip-range ${start}-${end} is not supported`, {
    hint: `write a prefix, such as ${prefix.text}`,
  });
}
