/** Published ports for the `localhost` of Windows, with the device and the routing rules of WSL's mirrored mode. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { Netlink } from '../../base/kernel/index.ts';
import { Client, Mirror } from '../lab/sockets.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';
import { openWorld } from './world.ts';

await enterEmptyNamespace();

const LOCAL = '127.0.0.1';
const MAC = '00:11:22:33:44:55';
const shell = (script: string): unknown => execFileSync('sh', ['-ec', script]);

/** Returns the commands after which TCP and UDP to 127.0.0.1 leave by a device, unless they have arrived there. */
function mirroring(device: string): string {
  return `ip link set ${device} address ${MAC} up
    cd /proc/sys/net/ipv4/conf
    for name in accept_local route_localnet forwarding; do echo 1 >${device}/$name; done
    for name in all ${device}; do echo 0 >$name/rp_filter; done
    ip neighbour add 169.254.73.152 lladdr ${MAC} dev ${device}
    ip route add ${LOCAL} via 169.254.73.152 dev ${device} onlink src ${LOCAL} table 127
    ip rule add priority 2 lookup local
    ip rule delete priority 0
    for protocol in 6 17; do
      ip rule add priority 0 iif ${device} ipproto $protocol lookup local
      ip rule add priority 1 ipproto $protocol lookup 127
    done`;
}

async function fetchFrom(desktop: Sandbox, port: number): Promise<string> {
  using client = new Client(desktop, LOCAL, port);
  client.socket.setTimeout(30_000, () => client.socket.destroy());
  return await client.get('/', 200_000);
}

const UDP_ECHO = `const socket = dgram.createSocket('udp4').bind(80, () => console.log('up'));
  socket.on('message', (bytes, { port, address }) => socket.send(bytes, port, address));`;

for (const options of [
  { hostRouting: 'auto' },
  { hostRouting: 'direct', uplinks: ['nic0'] as string[] },
] as const)
  test(`the desktop reaches ports on all addresses and on 127.0.0.1, with host-routing ${options.hostRouting}`, async (t) => {
    await enterEmptyNamespace();
    shell('ip link set lo up; ip link add loopback0 type veth peer name windows');
    const netlink = Netlink.open();
    const world = await openWorld(netlink);
    t.after(() => world[Symbol.asyncDispose]());
    netlink.close();
    await using desktop = await Sandbox.open();
    desktop.take('windows');
    assert.equal(desktop.run(['sh', '-ec', mirroring('eth0')]).stderr, '');
    shell(mirroring('loopback0'));
    t.after(() =>
      shell('for n in 0 0 1 1 2; do ip rule delete priority $n; done; ip rule add priority 0 lookup local'),
    );
    using bpffs = loadedBpffs();
    const datapath = await rig.startDatapath(bpffs.path, options);
    await using _ = { [Symbol.asyncDispose]: () => datapath.close() };
    const spec = rig.specOf(1);
    const made = await datapath.createEndpoint(spec);
    await datapath.activateEndpoint(spec.key, rig.ownerOf(1));
    await datapath.publishPorts(spec.key, [
      { protocol: 'tcp', port: 80, hostAddress: '', hostPort: 8080, hostPortEnd: 8080 },
      { protocol: 'tcp', port: 80, hostAddress: LOCAL, hostPort: 8081, hostPortEnd: 8081 },
      { protocol: 'udp', port: 80, hostAddress: LOCAL, hostPort: 8081, hostPortEnd: 8081 },
    ]);
    await using web = await Sandbox.of(made, spec);
    for (const server of [new Mirror(web, 80, ['0.0.0.0']), new Mirror(process, 8082, ['0.0.0.0'])])
      t.after(() => server[Symbol.dispose]());
    assert.equal(
      await fetchFrom(desktop, 8082),
      `200 ${LOCAL}`,
      'a process of the host, as docker-proxy is one',
    );
    for (const port of [8080, 8081])
      assert.equal(await fetchFrom(desktop, port), `200 ${spec.network.gateway4}`);
    await once(web.start([process.execPath, '-e', UDP_ECHO], 'pipe').stdout!, 'data');
    const ask = `exec 3<>/dev/udp/${LOCAL}/8081; echo hello >&3; timeout 30 head -n 1 <&3`;
    assert.equal(desktop.run(['bash', '-c', ask]).stdout, 'hello\n');
  });
