/**
 * Names a service (a load balancer in front of containers) in messages for users, such as the error that a port is
 * already published for it. Internally, each port of a service has a key with IDs that users do not know.
 */
import type { Networks } from './contract.ts';
import { serviceInPortKey } from './service-port.ts';

/**
 * Returns "service web on network shop", or "Service shop/web of Kubernetes", for the key of a port. A key has the form
 * "NETWORK-ID/web:80/tcp", or starts with "kubernetes/NAMESPACE/NAME:".
 */
export function describeService(portOfService: string, networks: Pick<Networks, 'find'>): string {
  const [, ofKubernetes] = /^kubernetes\/([^/]+\/[^:]+):/.exec(portOfService) ?? [];
  if (ofKubernetes !== undefined) return `Service ${ofKubernetes} of Kubernetes`;
  const [networkId = '', name = ''] = serviceInPortKey(portOfService).split('/');
  return `service ${name} on network ${networks.find(networkId)?.name ?? networkId.slice(0, 12)}`;
}
