/**
 * Before users close the host's ports, they need to know who uses them. So while the host firewall is in the mode
 * `audit`, in which it drops nothing, this file records the other machines that use each port. `weir policy suggest
 * --firewall` then writes rules that allow them.
 *
 * The clients have two sources. nftables tables collect those that pass netfilter (client-tables.ts). The clients of
 * the ports that weir publishes are in the connection table of the datapath.
 */
import { setImmediate } from 'node:timers/promises';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { ConnectionLog } from '../../../observe/index.ts';
import { ClientTables, removeClientTables } from './client-tables.ts';
import { translatedConnections } from './translated-connections.ts';

/** The interval between reads. It is shorter than the time for which the datapath keeps a closed connection. */
const READ_MS = 5_000;
/** Clients stored per batch before yielding to other tasks. */
const BATCH = 1_000;

export interface ClientRecorderOptions {
  isAuditing: () => boolean;
  conntrack: Pick<Datapath['conntrack'], 'flows'>;
  connections: Pick<ConnectionLog, 'hostClients' | 'onMissed'>;
}

export class ClientRecorder {
  readonly #options: ClientRecorderOptions;
  #tables: ClientTables | undefined;
  /** True at first, because an earlier agent may have left its tables in the kernel. */
  #mayHaveTables = true;

  constructor(options: ClientRecorderOptions) {
    this.#options = options;
  }

  /**
   * Stores the recent clients, and creates or removes the tables as the mode requires. Resolves to the delay until the
   * next call in milliseconds, or to undefined outside audit mode. Rejects with KernelError.
   */
  async record(): Promise<number | undefined> {
    const isAuditing = this.#options.isAuditing();
    if (isAuditing) this.#ensureTables();
    const { clients, isFull } = this.#tables?.read() ?? { clients: [], isFull: false };
    if (!isAuditing) this.#removeTables();
    // A full set may have missed clients, which is reported like lost events.
    if (isFull) this.#options.connections.onMissed.emit();
    for (const { protocol, source, destination } of isAuditing
      ? await translatedConnections(this.#options.conntrack)
      : [])
      clients.push({ address: source.address, protocol, port: destination.port });
    for (const [at, client] of clients.entries()) {
      if (at % BATCH === BATCH - 1) await setImmediate();
      this.#options.connections.hostClients.add({ ...client, lastSeen: Date.now() });
    }
    return isAuditing ? READ_MS : undefined;
  }

  close(): void {
    this.#tables?.close();
    this.#tables = undefined;
  }

  #ensureTables(): void {
    this.#mayHaveTables = true;
    (this.#tables ??= new ClientTables()).ensure();
  }

  #removeTables(): void {
    this.close();
    if (this.#mayHaveTables) removeClientTables();
    this.#mayHaveTables = false;
  }
}
