/** Turns a DNS query with its answer into the kind of a flow. */
import { CtState } from '../../bpf/index.ts';
import type { DnsEvent } from '../event.ts';
import { encryptionField, endsAt, type FlowNames, toFlowPeer } from '../flow.ts';
import type { FlowKind } from '../occurrence.ts';
import { protocolName } from '../protocol.ts';

export function dnsKind(event: DnsEvent, revision: number, names: FlowNames): FlowKind {
  const { client, server, protocol, dns } = event;
  const packet = {
    ...endsAt(client, server, names),
    protocol,
    ctState: CtState.CT_ESTABLISHED,
    service: '::',
  };
  const destination = toFlowPeer(packet, 'destination', names);
  return {
    type: 'dns',
    verdict: 'allowed',
    reason: 'DNS',
    reasonCode: 0,
    direction: 'egress',
    source: toFlowPeer(packet, 'source', names),
    destination,
    ...encryptionField([destination], names),
    protocol: protocolName(protocol),
    dns,
    ctState: 'established',
    rule: 0,
    ruleLabels: [],
    policyRevision: revision,
    length: 0,
    interface: '',
  };
}
