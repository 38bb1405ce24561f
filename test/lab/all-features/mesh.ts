/** The row of the mesh, with the site's peer as the cluster `us`. */
import { create, hasNetwork } from '../network-tests.ts';
import { until } from '../run.ts';
import { passes } from './attempts.ts';
import { fails } from './denies.ts';
import type { Feature, Site } from './site.ts';

const network = 'wide';

async function connect({ hosts, peer }: Site): Promise<void> {
  const invitation = await hosts[0].weir('mesh', 'init', 'eu', '--cidr', '10.221.0.0/16');
  await peer.weir('mesh', 'init', 'us', '--cidr', '10.222.0.0/16');
  await peer.weir('mesh', 'connect', /mesh connect (\S+)/.exec(invitation)![1]!);
  for (const host of [hosts[0], peer]) await create(host, network, '-o', 'weir.span=mesh');
  await until('the second host has the network', () => hasNetwork(hosts[1], network));
}

export const MESH: Feature = {
  name: 'mesh',
  prepare: connect,
  containers: {
    gate: {
      host: 1,
      network,
      labels: ['weir.ingress=visitor@us:80 GET /public/.*', 'weir.egress=visitor@us:80'],
    },
    visitor: { host: 2, network, labels: ['weir.service=lobby:8000:80'] },
    stranger: { host: 2, network },
  },
  allows: {
    'a request of the other cluster, by name': passes('visitor', 'http://gate.eu.weir/public/'),
    'a service of the other cluster': passes('gate', 'http://lobby.weir:8000/'),
  },
  denies: {
    'another path': fails('visitor', 'http://{gate}/private/'),
    'another client': fails('stranger', 'http://{gate}/public/'),
    'another port': fails('gate', 'http://{visitor}:81/'),
    'a network that is not in the mesh': fails('visitor', 'http://{near}/'),
  },
};
