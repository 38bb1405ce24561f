/**
 * Any program with root rights can change weir's table in nf_tables, the kernel's firewall. This file collects the
 * names of the chains and sets in that table that other programs have written, so that `NftTable.repair` (table.ts) can
 * restore them.
 *
 * It reads the kernel's notifications of changes, because comparing the table with the wanted content is not enough.
 * weir compares a rule only with how it first read that rule back, so it would miss a change before that read. And
 * listing a large set takes seconds.
 */
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { closeFd } from '../ebpf/pin.ts';
import { ERRNO } from '../failure.ts';
import { decodeAttributes, readText } from '../netlink/attribute.ts';
import { decodeMessages } from '../netlink/message.ts';
import { DATAGRAM, MSG_DONTWAIT, openSocket } from '../netlink/socket.ts';
import type { TableName } from './nftables-write.ts';
import { FAMILY_NUMBER, NETFILTER } from './nftables.ts';

export interface Written {
  chains: Set<string>;
  sets: Set<string>;
}

/** NFT_MSG_NEWRULE, NFT_MSG_NEWSETELEM and NFT_MSG_DELSETELEM. Each names its table, and then its chain or set. */
const KINDS = new Map<number, keyof Written>([
  [(10 << 8) | 6, 'chains'],
  [(10 << 8) | 12, 'sets'],
  [(10 << 8) | 14, 'sets'],
]);
const [TABLE, PART] = [1, 2];
const HEADER = 4;
/** The offset of the sender's netlink port. All messages of a datagram have the same sender. */
const SENDER_AT = 12;

const datagram = Buffer.allocUnsafeSlow(DATAGRAM);

export class ForeignWrites {
  readonly #fd = openSocket(NETFILTER);
  readonly #name: TableName;
  readonly #ownPort: number;
  #written: Written = { chains: new Set(), sets: new Set() };

  /** `ownPort` is the netlink port of the socket through which this process writes the table. Its writes are ignored. */
  constructor(name: TableName, ownPort: number) {
    this.#name = name;
    this.#ownPort = ownPort;
  }

  /**
   * Reads all waiting notifications. Call it after each transaction of this process, whose notifications would
   * otherwise fill the socket's buffer.
   */
  read(): void {
    for (;;) {
      const size = libc().recv(this.#fd, datagram, DATAGRAM, MSG_DONTWAIT);
      // ENOBUFS means that notifications were dropped; later ones can still be read
      if (size < 0 && lastErrno() !== -ERRNO.ENOBUFS) return;
      if (size > 0 && datagram.readUInt32LE(SENDER_AT) !== this.#ownPort)
        this.#note(datagram.subarray(0, size));
    }
  }

  /** Returns whether this set was written since the last `take`. */
  hasSet(name: string): boolean {
    this.read();
    return this.#written.sets.has(name);
  }

  /** Returns what was written since the last call. */
  take(): Written {
    this.read();
    const written = this.#written;
    this.#written = { chains: new Set(), sets: new Set() };
    return written;
  }

  close(): void {
    closeFd(this.#fd);
  }

  #note(bytes: Buffer): void {
    for (const { type, payload } of decodeMessages(bytes)) {
      const kind = KINDS.get(type);
      if (kind === undefined || payload[0] !== FAMILY_NUMBER[this.#name.family]) continue;
      const found = decodeAttributes(payload.subarray(HEADER));
      if (readText(found, TABLE) === this.#name.table) this.#written[kind].add(readText(found, PART) ?? '');
    }
  }
}
