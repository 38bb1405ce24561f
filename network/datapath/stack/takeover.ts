/**
 * Keeps the open connections of containers alive when the agent restarts with another `host-routing` than `direct`.
 * With `direct`, weir's BPF programs have translated their addresses, and netfilter never saw them. From now on they
 * pass the host's network stack, where netfilter would not know their translation.
 *
 * So this file reads the connections from weir's own connection map (`Conntrack`, `Flow`), and creates an entry with
 * the same translation in netfilter's conntrack table (`TrackedConnections`). `isOurs` says whether an address is in a
 * network of weir.
 */
import { ipFamily, SCTP, TCP, UDP } from '../../../base/core/index.ts';
import { CtFlag, CtWay } from '../../../bpf/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import { KernelError } from '../../../base/kernel/index.ts';
import type { TrackedConnection, TrackedConnections } from '../../../base/kernel/index.ts';
import type { Conntrack, Flow } from '../conntrack.ts';
import { isWildcard } from '../service/port-table.ts';

/**
 * Returns the connection as netfilter would have translated it: with DNAT for another machine's connection to a
 * published port, and with SNAT for one that a container has opened. Returns undefined if the BPF programs continue to
 * handle it.
 */
function flowTranslation(flow: Flow, isOurs: (address: string) => boolean): TrackedConnection | undefined {
  const { protocol, source, destination, entry } = flow;
  const frontend = { address: entry.frontend, port: entry.frontendPort };
  const isPublished =
    (entry.flags & CtFlag.CT_SERVICE) !== 0 && !isWildcard(frontend.address) && !entry.isVirtual;
  if (isOurs(destination.address)) {
    const isInside = isOurs(source.address) || entry.sourceIdentity === RESERVED.host;
    // `link` is set for a client with a link-local IPv6 address.
    if (!isPublished || isInside || entry.link !== 0) return undefined;
    // `hasLabel` gives the entry the conntrack label PUBLISHED (marks.ts).
    const translated = { protocol, destination: frontend, newDestination: destination, hasLabel: true };
    // `clientPort` is the client's original port if the programs have changed it, and otherwise 0.
    if (entry.clientPort === 0) return { ...translated, source };
    return { ...translated, source: { ...source, port: entry.clientPort }, newSource: source };
  }
  const masqueraded = { address: entry.natAddress, port: entry.natPort };
  const newSource = isPublished ? frontend : masqueraded;
  return isWildcard(newSource.address)
    ? undefined
    : { protocol, source, destination, newSource, hasLabel: false };
}

function isOpen({ protocol, source, destination, entry }: Flow): boolean {
  const isClosed =
    (entry.flags & CtFlag.CT_RESET) !== 0 || entry.initiatorClosed * entry.responderClosed !== 0;
  return (
    [TCP, UDP, SCTP].includes(protocol) &&
    !isClosed &&
    ipFamily(source.address) === ipFamily(destination.address)
  );
}

/** Hands the open connections over to netfilter. Returns how many it has accepted, and how many it has refused. */
export async function takeOver(
  conntrack: Pick<Conntrack, 'flows' | 'amend'>,
  tracked: TrackedConnections,
  isOurs: (address: string) => boolean,
): Promise<{ taken: number; refused: number }> {
  const result = { taken: 0, refused: 0 };
  for await (const flow of conntrack.flows()) {
    const connection = flow.entry.way === CtWay.WAY_DIRECT && isOpen(flow) && flowTranslation(flow, isOurs);
    if (!connection) continue;
    try {
      tracked.replace(connection, Math.max(flow.expiresSeconds, 1));
      // netfilter changes the client's port from now on.
      if (connection.source.port !== flow.source.port) conntrack.amend(flow, { clientPort: 0 });
      result.taken++;
    } catch (error) {
      if (!(error instanceof KernelError)) throw error;
      result.refused++;
    }
  }
  return result;
}
