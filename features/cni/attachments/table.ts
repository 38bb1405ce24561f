/** Keeps the attachments in memory and in the store, and answers questions about their containers. */
import { statSync } from 'node:fs';
import { searchDomainsIn } from '../../../base/core/index.ts';
import type { Records, Runtime } from '../../../network/endpoint/index.ts';
import type { AttachmentRecord } from './contract.ts';
import { defaultDnsServers, hostResolver } from './resolver.ts';

const PREFIX = 'attachments/';

export class AttachmentTable {
  readonly #records: Records;
  readonly #byKey = new Map<string, AttachmentRecord>();

  constructor(records: Records) {
    this.#records = records;
  }

  async load(): Promise<void> {
    for (const { value } of await this.#records.list(PREFIX)) {
      const record = value as AttachmentRecord;
      this.#byKey.set(record.key, record);
    }
  }

  all(): AttachmentRecord[] {
    return [...this.#byKey.values()];
  }

  find(key: string): AttachmentRecord | undefined {
    return this.#byKey.get(key);
  }

  ofContainer(containerId: string): AttachmentRecord[] {
    return this.all().filter(({ owner }) => owner === containerId);
  }

  hasContainer(containerId: string): boolean {
    return this.ofContainer(containerId).length > 0;
  }

  /** Durable when it resolves. The record is in memory at once, also if the write fails. */
  async put(record: AttachmentRecord): Promise<void> {
    this.#byKey.set(record.key, record);
    await this.#records.put(PREFIX + record.key, record);
  }

  async delete(key: string): Promise<void> {
    await this.#records.delete(PREFIX + key);
    this.#byKey.delete(key);
  }

  /** Returns a runtime that knows the containers of this table, and asks `other` about the rest. */
  before(other: Runtime): Runtime {
    return {
      containerIn: (sandbox) => other.containerIn(sandbox),
      identify: (networkId, endpointId) => other.identify(networkId, endpointId),
      namespaceOf: (sandbox) => {
        const record = this.all().find((each) => each.sandbox === sandbox);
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
    };
  }
}

/** Some runtimes follow a change of the host's servers. */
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
