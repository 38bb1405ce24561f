import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import test from 'node:test';
import { hasChecksumOffload, inNetworkNamespace, setChecksumOffload } from '../../base/kernel/index.ts';
import { ContainerInterfaces, type Endpoint, SandboxRoutes } from '../../network/datapath/index.ts';
import { Sandbox } from './sandbox.ts';
import { scratchVeth } from './scratch.ts';

const [GATEWAY, FORMER, MAC] = ['10.0.0.1', '10.0.0.9', '02:00:00:00:00:01'];
const [OTHER, PERMANENT] = ['10.0.0.2', '10.0.0.3'];

test('forgets former neighbours of a container, and skips one that is ending', async () => {
  await using sandbox = await Sandbox.open();
  const inside = (script: string): string =>
    execFileSync('nsenter', [`--net=${sandbox.namespace}`, 'sh', '-ec', script], { encoding: 'utf8' });
  // without a carrier, Linux would remove all neighbours within a second
  inside(`ip link add eth0 type veth peer eth1; ip link set eth1 up; ip link set eth0 up
    for each in ${GATEWAY} ${FORMER}; do ip neigh add $each lladdr ${MAC} dev eth0 nud stale; done
    ip neigh add ${OTHER} lladdr 02:00:00:00:00:02 dev eth0 nud stale
    ip neigh add ${PERMANENT} lladdr ${MAC} dev eth0 nud permanent`);
  const endpoint: Partial<Endpoint> = { gatewayMac: MAC, gateways: [GATEWAY] };
  // none, a plain file, and one that is gone
  for (const path of [undefined, import.meta.filename, `${import.meta.filename}.gone`, sandbox.namespace])
    new ContainerInterfaces(() => path).forgetFormerNeighbours(endpoint as Endpoint);
  assert.deepEqual(inside('ip neigh').match(/^\S+/gm)?.toSorted(), [GATEWAY, OTHER, PERMANENT]);
  const failing = new ContainerInterfaces(() => `${import.meta.filename}/below`);
  assert.throws(() => failing.forgetFormerNeighbours(endpoint as Endpoint), { code: 'ENOTDIR' });
});

test('turns on the checksum offload of an interface before and after it has moved into its container', async () => {
  await using sandbox = await Sandbox.open();
  await using veth = scratchVeth();
  const endpoint = { ifindex: veth.index, containerInterface: veth.peerName } as Endpoint;
  const restore = (...paths: (string | undefined)[]): void =>
    new ContainerInterfaces(() => paths.shift()).restoreOffload(endpoint);
  setChecksumOffload(veth.peerName, false);
  restore();
  assert.equal(hasChecksumOffload(veth.peerName), true);
  setChecksumOffload(veth.peerName, false);
  sandbox.take(veth.peerName);
  await using other = await Sandbox.open();
  assert.throws(() => restore(undefined, undefined, other.namespace, sandbox.namespace), /find the peer/);
  restore(undefined, other.namespace, sandbox.namespace);
  assert.equal(
    inNetworkNamespace(sandbox.namespace, () => hasChecksumOffload('eth0')),
    true,
  );
  sandbox.ip('link', 'delete', 'eth0');
  restore(sandbox.namespace);
});

test('a route in a container is not reported as set before its interface exists and is up', async () => {
  await using sandbox = await Sandbox.open();
  const set = (path?: string): boolean =>
    new SandboxRoutes(() => path).set('web', [{ address: OTHER, destinations: ['10.0.4.0/24'] }]);
  assert.deepEqual([set(), set(sandbox.namespace)], [false, false]);
  sandbox.ip('link', 'add', 'eth0', 'type', 'veth', 'peer', 'eth1');
  sandbox.ip('address', 'add', `${OTHER}/24`, 'dev', 'eth0');
  assert.throws(() => set(sandbox.namespace), { errno: 'ENETDOWN' });
  sandbox.ip('link', 'set', 'eth0', 'up');
  assert.equal(set(sandbox.namespace), true);
  assert.match(sandbox.run(['ip', 'route']).stdout, /^10\.0\.4\.0\/24 dev eth0/m);
});
