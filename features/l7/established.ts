/** Tells whether a proxy still carries connections. It reads one counter, so the cost does not grow with their number. */
import { readFileSync } from 'node:fs';

/** Returns whether a TCP connection is established in the network namespace of a process; false if that has ended. */
export function hasEstablished(pid: number): boolean {
  try {
    const lines = readFileSync(`/proc/${pid}/net/snmp`, 'latin1').match(/^Tcp: .*/gm) ?? [];
    const [names = [], values = []] = lines.map((line) => line.split(' '));
    return Number(values[names.indexOf('CurrEstab')]) > 0;
  } catch {
    return false;
  }
}
