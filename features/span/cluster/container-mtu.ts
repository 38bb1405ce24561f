/** Lowers the MTU of running containers on networks of the cluster when encryption needs more of each packet. */
import type { TaskOptions } from '../../../base/core/index.ts';
import { SandboxRoutes, usableMtu, type Datapath } from '../../../network/datapath/index.ts';
import type { Endpoints, Networks, Runtime } from '../../../network/endpoint/index.ts';

const CHECK_MS = 500;

interface Sources {
  datapath: Datapath;
  networks: Networks;
  endpoints: Endpoints;
  runtime: Runtime;
}

/** A network that has an MTU of its own keeps it. Its containers learn the smaller one from ICMP messages. */
export function containerMtuTask({ datapath, networks, endpoints, runtime }: Sources): TaskOptions {
  const sandboxes = new SandboxRoutes((sandbox) => runtime.namespaceOf(sandbox));
  /** The limit that each endpoint has got from this process. */
  const limits = new WeakMap<object, number>();
  const run = (): void => {
    if (!datapath.hosts.isEncrypting) return;
    const tunnelMtu = datapath.hosts.tunnelMtu();
    for (const endpoint of datapath.endpoints.list()) {
      const {
        key,
        isSpanned,
        owner,
        networkId = '',
        addresses: [address = ''],
      } = endpoint;
      const mtu = usableMtu(tunnelMtu, endpoint.addresses);
      if (!isSpanned || owner === undefined || limits.get(endpoint) === mtu) continue;
      if (networks.find(networkId)?.mtu !== undefined) continue;
      // the host's side first, because a veth pair drops packets that are too large for the receiving end
      datapath.endpoints.limitMtu(key, mtu);
      const sandbox = endpoints.sandboxOf(address);
      if (sandbox !== undefined && sandboxes.limitMtu(sandbox, address, mtu)) limits.set(endpoint, mtu);
    }
  };
  return { name: 'lower the MTU of containers', everyMs: CHECK_MS, run };
}
