/** A host with a real IPAM, for the networks that Docker does not have. */
import type { api } from '../../base/core/index.ts';
import { silentLog } from '../../base/core/index.ts';
import { DUAL, setUp } from '../../ipam/ipam.test-support.ts';
import type { Ipam } from '../../ipam/index.ts';
import { type FakeHost, fakeHost } from './host.test-support.ts';
import type { DockerNetworkSpec } from './network-specs.ts';
import { OwnNetworks } from './own-networks.ts';
import { requestedSpec } from './requested-spec.ts';

export interface OwnHost extends FakeHost, AsyncDisposable {
  own: OwnNetworks;
  ipam: Ipam;
  /** Creates an endpoint of a runtime; of Docker if there is none. */
  attach(networkId: string, ipv4: string, runtime?: string): Promise<unknown>;
}

export function specOf(name: string, settings: Omit<api.NetworkSpec, 'name'> = {}): DockerNetworkSpec {
  return requestedSpec({ name, ...settings }, 'weir');
}

export async function ownHost(): Promise<OwnHost> {
  const host = fakeHost();
  const addresses = await setUp(DUAL);
  const { ipam } = addresses;
  return {
    ...host,
    ipam,
    own: new OwnNetworks({ ...host, ipam, log: silentLog }),
    attach: (networkId, ipv4, runtime) =>
      host.endpoints.create({
        networkId,
        endpointId: ipv4,
        addresses: { ipv4 },
        ...(runtime && { runtime }),
      }),
    [Symbol.asyncDispose]: () => addresses[Symbol.asyncDispose](),
  };
}
