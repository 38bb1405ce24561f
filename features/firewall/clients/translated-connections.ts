/**
 * Lists the connections from other machines to the ports that weir publishes for containers, as with `-p 8080:80`. The
 * host firewall needs them to know who uses the host's ports, for example to suggest rules. weir's BPF programs
 * translate these connections themselves, so netfilter does not track them. They are read from the programs' own
 * connection table (`conntrack`), in which the "frontend" is the address and port that the client has contacted.
 */
import { TCP } from '../../../base/core/index.ts';
import { CtFlag } from '../../../bpf/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { TrackedConnection } from '../../../base/kernel/index.ts';
import { isOtherMachine } from '../../../policy/index.ts';

/** A connection whose destination is an address and a port of the host. */
export type HostConnection = Pick<TrackedConnection, 'protocol' | 'source' | 'destination'>;

/**
 * Returns the connections from other machines, including hosts of the cluster, that have got a reply. Those that have
 * just ended are included.
 */
export async function translatedConnections(
  conntrack: Pick<Datapath['conntrack'], 'flows'>,
): Promise<(HostConnection & { isOpen: boolean })[]> {
  const found: (HostConnection & { isOpen: boolean })[] = [];
  for await (const { source, protocol, entry } of conntrack.flows()) {
    const isAnswered = protocol === TCP ? entry.answered !== 0 : (entry.flags & CtFlag.CT_REPLIED) !== 0;
    // `isVirtual` means that the client has contacted a service's own address instead of the host's. `isRelayed` means
    // that it has contacted another host, which has forwarded it here, and whose firewall applies instead.
    const isToPortOfThisHost = entry.frontendPort !== 0 && entry.isRelayed === 0 && entry.isVirtual === 0;
    if (!isAnswered || !isToPortOfThisHost || !isOtherMachine(entry.sourceIdentity)) continue;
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
