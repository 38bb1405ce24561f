/** Removes those DNS names from a flow for which a rule would not help its client, so that the review offers the address. */
import type { api } from '../../../base/core/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { ConnectionLog } from '../../../observe/index.ts';
import type { LearnedNames } from '../../names/index.ts';

interface Sources {
  datapath: Pick<Datapath, 'endpoints'>;
  connections: Pick<ConnectionLog, 'resolved'>;
  learnedNames: Pick<LearnedNames, 'has'>;
  lookupFlows: { isToForeignServer(flow: api.Flow): boolean };
}

export function withOwnNames(
  { datapath, connections, learnedNames, lookupFlows }: Sources,
  flow: api.Flow,
): api.Flow {
  const { dnsName, dns: _dns, ...plain } = flow;
  const { ip: address, dnsNames: all } = flow.destination;
  // Rules on names admit only the container's own DNS servers.
  if (dnsName !== undefined && flow.direction === 'egress' && lookupFlows.isToForeignServer(flow))
    return { ...plain, destination: { ...flow.destination, dnsNames: [] } };
  if (all === undefined) return flow;
  const container = datapath.endpoints.list().find(({ endpointId }) => endpointId === flow.source.endpointId)
    ?.owner?.containerId;
  if (container === undefined) return flow;
  // A flow also has the names that other containers have resolved to its address.
  const resolved = connections.resolved.namesOf(container, address);
  const dnsNames = all.filter(
    (name) => resolved.includes(name) || learnedNames.has({ container, name, address }),
  );
  return { ...flow, destination: { ...flow.destination, dnsNames } };
}
