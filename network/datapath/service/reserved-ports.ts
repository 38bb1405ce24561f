/**
 * Connections of containers to other machines are masqueraded: they get the host's address, and a source port from the
 * setting `masquerade-ports`. The host's own sockets must not get the same ports. So this file adds that range to the
 * sysctl `net.ipv4.ip_local_reserved_ports`, which the kernel skips when it chooses a port, and takes it out again when
 * weir is removed. Ports that other programs have reserved stay reserved throughout.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeSocketFolder } from '../../../base/core/index.ts';
import { readSysctl, writeSysctl } from '../../../base/kernel/index.ts';

const RESERVED_PORTS = 'net.ipv4.ip_local_reserved_ports';
/** A file in the run folder with the ports that were reserved before weir. The kernel merges them with weir's range. */
const FORMER_FILE = 'reserved-ports';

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
      return [
        ...formatRange(first, Math.min(last, low - 1)),
        ...formatRange(Math.max(first, high + 1), last),
      ];
    });
}

function formatRange(first: number, last: number): string[] {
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
  const wanted = [...withoutRange(others, range), ...formatRange(range.first, range.last)].join(',');
  if (wanted !== present) writeSysctl(RESERVED_PORTS, wanted);
}

/** Saves the ports that other programs have reserved, once for each boot. */
export function noteReservedPorts(runDir: string): void {
  const [file, present] = [join(runDir, FORMER_FILE), readSysctl(RESERVED_PORTS) ?? ''];
  if (existsSync(file)) return;
  makeSocketFolder(file);
  writeFileSync(file, present);
}

/**
 * Releases the range that `reservePorts` reserved, except for the saved ports. Returns a line that describes the
 * change, if any.
 */
export function releasePorts(range: PortRange, runDir: string): string[] {
  const [file, present] = [join(runDir, FORMER_FILE), readSysctl(RESERVED_PORTS) ?? ''];
  const former = existsSync(file) ? readFileSync(file, 'utf8') : '';
  const remaining = [...withoutRange(present, range), former].filter(Boolean).join(',');
  // The newline matters: only an empty line clears the list.
  if (remaining !== present) writeSysctl(RESERVED_PORTS, `${remaining}\n`);
  rmSync(file, { force: true });
  const now = readSysctl(RESERVED_PORTS) ?? '';
  return now === present ? [] : [`${RESERVED_PORTS} set to "${now}"`];
}
