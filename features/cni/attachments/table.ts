/**
 * Remembers the "attachments": the interfaces that weir has given to containers of runtimes other than Docker, such as
 * containerd and Podman. Such a runtime describes a container in its call of the plugin, but the agent needs the
 * network namespace, DNS settings and aliases later too. So the records are kept in memory and in the agent's store.
 *
 * They are indexed by container, and by "sandbox": an ID that all attachments of a container share until it stops.
 */
import { statSync } from 'node:fs';
import { Groups, searchDomainsIn } from '../../../base/core/index.ts';
import type { Records, Runtime } from '../../../network/endpoint/index.ts';
import type { AttachmentRecord } from './contract.ts';
import { defaultDnsServers, hostResolver } from './resolver.ts';

const PREFIX = 'attachments/';

export class AttachmentTable {
  readonly #records: Records;
  readonly #byKey = new Map<string, AttachmentRecord>();
  readonly #byOwner = new Groups<string, AttachmentRecord>();
  readonly #bySandbox = new Groups<string, AttachmentRecord>();
  readonly #withStore = new Set<AttachmentRecord>();

  constructor(records: Records) {
    this.#records = records;
  }

  async load(): Promise<void> {
    for (const { value } of await this.#records.list(PREFIX)) this.#insert(value as AttachmentRecord);
  }

  get isEmpty(): boolean {
    return this.#byKey.size === 0;
  }

  all(): AttachmentRecord[] {
    return [...this.#byKey.values()];
  }

  /**
   * Returns the attachments whose container can be looked up at its runtime. Their field `store` has the path of
   * Podman's database or of containerd's socket. Attachments of Kubernetes' pods have none.
   */
  withStore(): AttachmentRecord[] {
    return [...this.#withStore];
  }

  find(key: string): AttachmentRecord | undefined {
    return this.#byKey.get(key);
  }

  /** Takes the container's ID in weir (`owner` in a record), not the one that its runtime sends. */
  ofContainer(containerId: string): AttachmentRecord[] {
    return this.#byOwner.get(containerId);
  }

  hasContainer(containerId: string): boolean {
    return this.#byOwner.has(containerId);
  }

  /** Durable when it resolves. The record is in memory at once, also if the write fails. */
  async put(record: AttachmentRecord): Promise<void> {
    this.#insert(record);
    await this.#records.put(PREFIX + record.key, record);
  }

  async delete(key: string): Promise<void> {
    await this.#records.delete(PREFIX + key);
    this.#remove(key);
  }

  #insert(record: AttachmentRecord): void {
    this.#remove(record.key);
    this.#byKey.set(record.key, record);
    this.#byOwner.add(record.owner, record);
    this.#bySandbox.add(record.sandbox, record);
    if (record.store !== undefined) this.#withStore.add(record);
  }

  #remove(key: string): void {
    const record = this.#byKey.get(key);
    if (record === undefined) return;
    this.#byKey.delete(key);
    this.#byOwner.delete(record.owner, record);
    this.#bySandbox.delete(record.sandbox, record);
    this.#withStore.delete(record);
  }

  /**
   * Returns the `Runtime` through which the rest of the agent looks up facts about containers. It answers from this
   * table first, and passes the lookups for all other containers to `other`, which is Docker.
   */
  before(other: Runtime): Runtime {
    return {
      containerIn: (sandbox) => other.containerIn(sandbox),
      identify: (networkId, endpointId) => other.identify(networkId, endpointId),
      namespaceOf: (sandbox) => {
        const [record] = this.#bySandbox.get(sandbox);
        return record === undefined ? other.namespaceOf(sandbox) : attachmentNamespace(record);
      },
      dnsServersOf: (id) => {
        const records = this.ofContainer(id);
        return records.length === 0 ? other.dnsServersOf(id) : records.flatMap(attachmentServers);
      },
      searchDomainsOf: (id) => {
        const records = this.ofContainer(id);
        return records.length === 0 ? other.searchDomainsOf(id) : records.flatMap(attachmentSearches);
      },
      aliasesOf: (id, network) =>
        this.ofContainer(id).find((each) => each.network === network.name)?.aliases ??
        other.aliasesOf(id, network),
      privateNamesOf: other.privateNamesOf?.bind(other),
    };
  }
}

/** Returns a container's DNS servers. The defaults include the host's current ones, because some runtimes follow changes. */
function attachmentServers({ dns, hostDns }: AttachmentRecord): string[] {
  return dns.servers.length > 0 ? dns.servers : [hostDns, hostResolver()].flatMap(defaultDnsServers);
}

function attachmentSearches({ dns, hostDns }: AttachmentRecord): string[] {
  return dns.searches.length > 0 ? searchDomainsIn(`search ${dns.searches.join(' ')}`) : hostDns.searches;
}

/** Returns the path of an attachment's network namespace; undefined if the path no longer leads to it. */
export function attachmentNamespace({ namespace: { path, inode } }: AttachmentRecord): string | undefined {
  try {
    return statSync(path).ino === inode ? path : undefined;
  } catch {
    return undefined;
  }
}
