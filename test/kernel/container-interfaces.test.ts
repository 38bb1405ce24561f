import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import test from 'node:test';
import { ContainerInterfaces, type Endpoint } from '../../network/datapath/index.ts';
import { Sandbox } from './sandbox.ts';

const [GATEWAY, FORMER, MAC] = ['10.0.0.1', '10.0.0.9', '02:00:00:00:00:01'];

test('forgets former neighbours of a container, and skips one that is ending', async () => {
  await using sandbox = await Sandbox.open();
  const inside = (script: string): string =>
    execFileSync('nsenter', [`--net=${sandbox.namespace}`, 'sh', '-ec', script], { encoding: 'utf8' });
  // without a carrier, Linux would remove all neighbours within a second
  inside(`ip link add eth0 type veth peer eth1; ip link set eth1 up; ip link set eth0 up
    for each in ${GATEWAY} ${FORMER}; do ip neigh add $each lladdr ${MAC} dev eth0 nud stale; done`);
  const endpoint: Partial<Endpoint> = { gatewayMac: MAC, gateways: [GATEWAY] };
  // a plain file, and one that is gone
  for (const path of [import.meta.filename, `${import.meta.filename}.gone`, sandbox.namespace])
    new ContainerInterfaces(() => path).forgetFormerNeighbours(endpoint as Endpoint);
  assert.deepEqual(inside('ip neigh').match(/^\S+/gm), [GATEWAY]);
});
