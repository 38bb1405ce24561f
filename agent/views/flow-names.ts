/** Converts the numbers in flow events to names, according to the current state of this host. */
import { systemClock } from '../../base/index.ts';
import { dropReason } from '../../bpf/index.ts';
import type { Endpoint } from '../../datapath/index.ts';
import type { Ipam } from '../../ipam/index.ts';
import { WallClock } from '../../observe/index.ts';
import type { FlowNames } from '../../observe/index.ts';
import type { ServiceRegistry } from '../../service/index.ts';
import type { PolicyRevisions } from '../policy/revisions.ts';

export interface FlowNameSources {
  endpoints: () => Endpoint[];
  /** Returns the name of a container on another host. */
  remoteName: (address: string) => string | undefined;
  labelsOf: (identity: number) => string[];
  interfaceName: (ifindex: number) => string;
  lastOwner: Ipam['lastOwner'];
  serviceAt: ServiceRegistry['serviceAt'];
  dnsNames: FlowNames['dnsNames'];
  defaultDeny: FlowNames['defaultDeny'];
}

export function flowNames(sources: FlowNameSources, revisions: PolicyRevisions): FlowNames {
  const clock = new WallClock(systemClock);
  return {
    containerName: (number, address) =>
      sources
        .endpoints()
        .find((item) => (number === 0 ? item.addresses.includes(address) : item.endpointId === number))?.owner
        ?.containerName ?? sources.remoteName(address),
    serviceName: sources.serviceAt,
    dnsNames: sources.dnsNames,
    lastContainer: (address) => {
      const last = sources.lastOwner(address);
      return last && { name: last.name, stoppedAt: new Date(last.freedAt).toISOString() };
    },
    identityLabels: sources.labelsOf,
    ruleLabels: (rule, revision) => revisions.ruleLabels(rule, revision),
    defaultDeny: sources.defaultDeny,
    ruleLog: (rule, revision) => revisions.ruleLog(rule, revision),
    // Most packets are seen at an endpoint's device; the names of other devices come from the kernel.
    interfaceName: (ifindex) =>
      sources.endpoints().find((item) => item.ifindex === ifindex)?.hostInterface ??
      sources.interfaceName(ifindex),
    dropReason,
    time: (ns) => clock.format(ns),
  };
}
