/** Reports DNS queries that are not allowed like packets that the datapath drops, or only audits. */
import { DropReason, EventType, PolicyDirection } from '../../bpf/index.ts';
import type { Endpoint } from '../../datapath/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import type { ClientPort } from '../../proxy/index.ts';

const DNS_PORT = 53;

export interface DeniedQuery {
  name: string;
  /** Whether the query is forwarded, because its container is in audit mode. */
  isAudited: boolean;
  client: ClientPort & { address: string; endpoint: Endpoint };
  server: { address: string; identity: number };
}

/** Returns the event of a query, without the policy revision. */
export function deniedQueryEvent({
  name,
  isAudited,
  client,
  server,
}: DeniedQuery): Omit<FlowEvent, 'revision'> {
  const { endpointId, ifindex, owner } = client.endpoint;
  return {
    time: process.hrtime.bigint(),
    ...{ type: isAudited ? EventType.EVENT_POLICY_VERDICT : EventType.EVENT_DROP, audit: isAudited ? 1 : 0 },
    ...{ reason: DropReason.DROP_DNS_NAME, dnsName: name },
    ...{ direction: PolicyDirection.DIRECTION_EGRESS, ifindex, protocol: client.protocol },
    ...{ source: client.address, sourcePort: client.port },
    ...{ sourceEndpoint: endpointId, sourceIdentity: owner?.identity ?? 0 },
    ...{ destination: server.address, destinationPort: DNS_PORT },
    ...{ destinationEndpoint: 0, destinationIdentity: server.identity, service: '::' },
    ...{ length: 0, rule: 0, match: 0, tcpFlags: 0, ctState: 0, icmpType: 0, icmpCode: 0 },
  };
}
