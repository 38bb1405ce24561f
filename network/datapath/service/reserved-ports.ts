/**
 * Reserves the masquerade ports, so that the host's own sockets do not use them. Other reserved ports stay reserved.
 */
import { readSysctl, writeSysctl } from '../../../base/kernel/index.ts';

const RESERVED_PORTS = 'net.ipv4.ip_local_reserved_ports';

/** First and last port, both included. */
export interface PortRange {
  first: number;
  last: number;
}

/**
 * Removes a range from a list like "22,8080-8090". The kernel merges adjacent ranges, so a listed range may have to
 * be split.
 */
export function withoutRange(reserved: string, { first: low, last: high }: PortRange): string[] {
  return reserved
    .split(',')
    .filter(Boolean)
    .flatMap((text) => {
      const [first = 0, last = first] = text.split('-').map(Number);
      if (last < low || first > high) return [text];
      return [...part(first, Math.min(last, low - 1)), ...part(Math.max(first, high + 1), last)];
    });
}

function part(first: number, last: number): string[] {
  if (first > last) return [];
  return [first === last ? String(first) : `${first}-${last}`];
}

/** Returns the range from which the kernel chooses ports for sockets that are not bound to one. */
export function localPorts(): PortRange {
  const [first = 32768, last = 60999] = (readSysctl('net.ipv4.ip_local_port_range') ?? '')
    .split(/\s+/)
    .filter(Boolean)
    .map(Number);
  return { first, last };
}

/** Reserves a range and releases the previous one. */
export function reservePorts(range: PortRange, before?: PortRange): void {
  const present = readSysctl(RESERVED_PORTS) ?? '';
  const others = before === undefined ? present : withoutRange(present, before).join(',');
  const wanted = [...withoutRange(others, range), ...part(range.first, range.last)].join(',');
  if (wanted !== present) writeSysctl(RESERVED_PORTS, wanted);
}

/** Releases the range that `reservePorts` reserved. */
export function releasePorts(range: PortRange): string[] {
  const present = readSysctl(RESERVED_PORTS) ?? '';
  const left = withoutRange(present, range).join(',');
  if (left === present) return [];
  writeSysctl(RESERVED_PORTS, `${left}\n`); // an empty value would be ignored, an empty line clears the list
  return [`${RESERVED_PORTS} set to "${left}"`];
}
