/**
 * Builds the line `cni` of `weir status`, about the containers that runtimes other than Docker have connected to weir's
 * networks. Such a container can also be on a network of another plugin, where weir's rules do not apply, so the line
 * warns about that. An "attachment" is the record of one interface that weir has given to a container.
 */
import type { api } from '../../../base/core/index.ts';
import { type Datapath, SandboxLink } from '../../../network/datapath/index.ts';
import type { Endpoints } from '../../../network/endpoint/index.ts';
import { isPolicyKey } from '../../../policy/index.ts';
import type { AttachmentRecord } from './contract.ts';
import { type AttachmentTable, attachmentNamespace } from './table.ts';

interface Sources {
  attachmentTable: AttachmentTable;
  endpoints: Pick<Endpoints, 'containers'>;
  datapath: Pick<Datapath, 'endpoints'>;
}

/**
 * Returns the `cni` line of `weir status`: counts the containers of each runtime, and warns about those that can bypass
 * their rules on another plugin's network.
 */
export function attachmentsStatus({
  attachmentTable,
  endpoints,
  datapath,
}: Sources): api.Component | undefined {
  const containers = new Map(attachmentTable.all().map((record) => [record.owner, record]));
  if (containers.size === 0) return undefined;
  const counts = new Map<string, number>();
  for (const { runtime } of containers.values()) counts.set(runtime, (counts.get(runtime) ?? 0) + 1);
  const message = `containers: ${[...counts].map(([runtime, count]) => `${count} of ${runtime}`).join(', ')}`;
  const weirIndexes = new Set(datapath.endpoints.list().map(({ ifindex }) => ifindex));
  const exposed = endpoints.containers().filter(({ id, labels }) => {
    const record = containers.get(id);
    return (
      record !== undefined && Object.keys(labels).some(isPolicyKey) && hasOtherNetwork(record, weirIndexes)
    );
  });
  if (exposed.length === 0) return { state: 'ok', message };
  const names = [...new Set(exposed.map(({ name }) => name))].join(', ');
  return {
    state: 'warning',
    message: `${message}; the rules of ${names} do not apply on networks of other plugins`,
  };
}

/**
 * Returns whether a container has an interface that is not weir's. `weirIndexes` has the interface indexes of the host
 * ends of weir's veth pairs.
 */
function hasOtherNetwork(record: AttachmentRecord, weirIndexes: ReadonlySet<number>): boolean {
  const path = attachmentNamespace(record);
  try {
    const links = path === undefined ? [] : new SandboxLink(path, record.interface).siblings();
    return links.some(({ peerIndex = 0 }) => !weirIndexes.has(peerIndex));
  } catch {
    return false; // the container has just ended
  }
}
