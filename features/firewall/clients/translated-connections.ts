/** Lists the connections to published ports that the programs translate, so that netfilter does not track them. */
import { CtFlag } from '../../../bpf/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { TrackedConnection } from '../../../base/kernel/index.ts';
import { isOtherMachine, TCP } from '../../../policy/index.ts';

/** The destination is an address and a port of the host. */
export type HostConnection = Pick<TrackedConnection, 'protocol' | 'source' | 'destination'>;

/** Returns those of outside clients that were answered, also if they have ended in the last seconds. */
export async function translatedConnections(
  conntrack: Pick<Datapath['conntrack'], 'flows'>,
): Promise<(HostConnection & { isOpen: boolean })[]> {
  const found: (HostConnection & { isOpen: boolean })[] = [];
  for await (const { source, protocol, entry } of conntrack.flows()) {
    const isAnswered = protocol === TCP ? entry.answered !== 0 : (entry.flags & CtFlag.CT_REPLIED) !== 0;
    // the host that has relayed a client is the one that checks it
    const isContacted = entry.frontendPort !== 0 && entry.isRelayed === 0 && entry.isVirtual === 0;
    if (!isAnswered || !isContacted || !isOtherMachine(entry.sourceIdentity)) continue;
    const isOpen = ((entry.flags & CtFlag.CT_RESET) | entry.initiatorClosed | entry.responderClosed) === 0;
    found.push({
      protocol,
      source,
      destination: { address: entry.frontend, port: entry.frontendPort },
      isOpen,
    });
  }
  return found;
}
