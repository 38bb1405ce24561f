/** Services in the formats of the API and of floating addresses. */
import { type api, ipFamily } from '../../../base/core/index.ts';
import type { BalancedPort } from '../../../network/datapath/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import type { FloatingFrontend } from '../../../network/service/index.ts';
import { type BackendSources, type Candidate, listCandidates } from './backends.ts';
import { floatingService } from './floating-addresses.ts';
import { portKey, type Subject } from './plan.ts';

const PROTOCOLS = { tcp: 'TCP', udp: 'UDP', sctp: 'SCTP' } as const;

/** Returns one item for each port of a Service that is in force. `ids` has the numbers of the balancer's ports. */
export function serviceViews(
  subject: Subject,
  { written, ids }: { written: readonly BalancedPort[]; ids: ReadonlyMap<string, number> },
  sources: BackendSources,
): api.Service[] {
  return subject.service.ports.flatMap((port) => {
    const prefix = portKey(subject.key, port);
    const parts = written
      .filter(({ key }) => key.startsWith(prefix))
      .toSorted((a, b) => a.key.length - b.key.length);
    if (parts[0] === undefined) return [];
    const [protocol, addresses] = [PROTOCOLS[port.protocol], parts.flatMap((part) => part.addresses)];
    const floating = parts
      .flatMap((part) => [part.external ?? [], part.floating ?? []].flat())
      .map((each) => ({ address: each.address, port: each.port }));
    const used = new Set(parts.flatMap(({ backends }) => backends.map(({ address }) => address)));
    return {
      id: ids.get(parts[0].key) ?? 0,
      name: subject.key,
      protocol,
      network: POD_NETWORK,
      origin: ['kubernetes'],
      frontend: { address: addresses[0] ?? '', port: port.port, protocol },
      backends: listCandidates(subject, port, sources).map((each) => backendView(each, used.has(each.address))),
      containerId: '',
      containerName: '',
      endpoint: 0,
      project: '',
      service: '',
      addresses,
      names: [],
      hostPorts: parts.flatMap(({ hostPorts }) => hostPorts),
      ...(floating.length > 0 && { floating }),
      affinitySeconds: parts[0].affinitySeconds,
    };
  });
}

function backendView(candidate: Candidate, isUsed: boolean): api.ServiceBackend {
  const { address, port, pod = '', node = '', state = 'ready', place, isLocal } = candidate;
  const unused = ({ ready: 'draining', terminating: 'stopping', unready: 'unhealthy' } as const)[state];
  const remote = place === 'container' && !isLocal;
  return {
    address,
    port,
    container: pod,
    node,
    ...(remote && { remote }),
    state: isUsed ? 'healthy' : unused,
    weight: 1,
  };
}

export function listFloatingFrontends(key: string, written: readonly BalancedPort[]): FloatingFrontend[] {
  return written.flatMap(({ floating = [], protocol, backends, outsideBackends = backends }) =>
    floating.flatMap(({ address, port }) => {
      const hasBackend = outsideBackends.some((backend) => ipFamily(backend.address) === ipFamily(address));
      return protocol === 'icmp'
        ? []
        : { address, port, protocol, service: floatingService(key), hasBackend };
    }),
  );
}
