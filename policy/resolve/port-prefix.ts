/**
 * Expresses port ranges as bit prefixes, as CIDRs do for addresses. The datapath's policy map finds the longest
 * matching prefix and cannot store a range. For example, 8080-8082 becomes 8080/15 (8080 and 8081) and 8082/16.
 */

/** All ports with the same first `bits` bits as `port`. The other bits of `port` are zero. `bits` 0 means all ports. */
export interface PortPrefix {
  port: number;
  bits: number;
}

/** Splits the port range from `first` to `last` (inclusive) into the smallest number of prefixes. */
export function portPrefixes(first: number, last: number): PortPrefix[] {
  const prefixes: PortPrefix[] = [];
  for (let port = first; port <= last;) {
    // The largest aligned block that starts here and does not exceed the range.
    let size = port === 0 ? 65_536 : port & -port;
    while (port + size - 1 > last) size /= 2;
    prefixes.push({ port, bits: 16 - Math.log2(size) });
    port += size;
  }
  return prefixes;
}

/** Whether `outer` contains every port of `inner`. */
export function prefixCovers(outer: PortPrefix, inner: PortPrefix): boolean {
  return outer.bits <= inner.bits && (outer.port ^ inner.port) >> (16 - outer.bits) === 0;
}
