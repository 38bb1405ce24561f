/**
 * Lists the raw sockets of this network namespace. They show which IP protocols without ports, such as GRE, the host's
 * programs use. weir keeps containers from using those protocols, because after masquerading nothing would tell their
 * packets from the host's.
 */
import { existsSync, readFileSync } from 'node:fs';

const FILES = ['/proc/thread-self/net/raw', '/proc/thread-self/net/raw6'];

/** Returns the IP protocol of each raw socket. Linux shows it in place of the local port. */
export function rawSocketProtocols(): number[] {
  const text = FILES.map((file) => (existsSync(file) ? readFileSync(file, 'utf8') : '')).join('');
  return Array.from(text.matchAll(/^ *\d+: [\dA-F]+:([\dA-F]{4}) /gm), ([, hex = '']) =>
    Number.parseInt(hex, 16),
  );
}
