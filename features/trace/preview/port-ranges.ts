/**
 * `weir policy import --dry-run` compares the verdicts of two policies on all ports. To avoid trying each of them, this
 * file splits the ports at the bounds of the policies' entries, so that one port can stand for its whole range. For
 * example, entries for TCP 80 and TCP 80-81 give the TCP ranges 0-79, 80, 81 and 82-65535, and one range for all other
 * protocols.
 */
import type { HostPorts, PortSet } from '../../../policy/index.ts';

const LAST_PORT = 65_535;

export interface Port {
  /** IANA number. */
  protocol: number;
  port: number;
}

export function isAdjacent(previous: PortRange, next: PortRange): boolean {
  return previous.protocol === next.protocol && previous.last === next.first - 1;
}

export interface PortRange {
  /** The IANA number; 0 stands for all protocols other than those in `except`. */
  protocol: number;
  except: number[];
  first: number;
  last: number;
}

/** Splits all ports of all protocols into ranges in which every entry matches either all ports or none. */
export function splitPorts(entries: readonly PortSet[]): PortRange[] {
  return splitRanges(entries.map(toHostPorts));
}

/** Converts a port prefix to its first and last port. `portBits` is the prefix length, so 16 means a single port. */
export function toHostPorts({ protocol, port, portBits }: PortSet): HostPorts {
  return { protocol, first: port, last: port + 2 ** (16 - portBits) - 1 };
}

/** Splits all ports as `splitPorts` does, for entries that have a first and a last port. */
export function splitRanges(entries: readonly HostPorts[]): PortRange[] {
  const startsByProtocol = new Map<number, Set<number>>();
  for (const { protocol, first, last } of entries) {
    const starts = startsByProtocol.get(protocol) ?? new Set([0]);
    startsByProtocol.set(protocol, starts.add(first).add(last + 1));
  }
  const withEntries = [...startsByProtocol.keys()].filter((protocol) => protocol !== 0);
  startsByProtocol.set(0, new Set([0]));
  return [...startsByProtocol].flatMap(([protocol, starts]) => {
    const except = protocol === 0 ? withEntries : [];
    const sorted = [...starts].filter((start) => start <= LAST_PORT).toSorted((a, b) => a - b);
    return sorted.map((first, at) => ({
      protocol,
      except,
      first,
      last: (sorted[at + 1] ?? LAST_PORT + 1) - 1,
    }));
  });
}
