/** DNS over TCP of containers: the agent answers names of services, and their DNS servers all others. */
import assert from 'node:assert/strict';
import { closeSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import test from 'node:test';
import { DnsRedirect, lookUpName, NameMap, RedirectSockets } from '../../network/datapath/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { DnsProxy } from '../../features/names/index.ts';
import { query, response } from '../packets/dns-message.ts';
import { words } from '../support/packet.ts';
import * as rig from './datapath-rig.ts';
import { drops } from './drops.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';
import { openWorld, WORLD, WORLD6 } from './world.ts';

await enterEmptyNamespace();

const netlink = Netlink.open();
const WEB = '10.210.0.99';
const DENY_DNS = parsePolicy(
  JSON.stringify([
    {
      endpointSelector: { matchLabels: { id: '256' } },
      egressDeny: [{ toEntities: ['world'], toPorts: [{ ports: [{ port: '53', protocol: 'TCP' }] }] }],
    },
  ]),
  'policy.json',
);

/**
 * Sends a query from a container to a server. Returns "echo" if the server outside has answered, which returns each query
 * as it is, "web" for the address of the service, and else the response.
 */
async function ask(from: Sandbox, server: string, name: string): Promise<string> {
  const message = query(name);
  const bytes = [...words(message.length), ...message].map(
    (byte) => `\\x${byte.toString(16).padStart(2, '0')}`,
  );
  const script = `exec 3<>/dev/tcp/${server}/53 && printf '${bytes.join('')}' >&3
    length=$(head -c 2 <&3 | od -An -tx1 | tr -d ' ') && head -c $((16#$length)) <&3 | od -An -v -tx1`;
  const process = from.start(['timeout', '60', 'bash', '-c', script], ['ignore', 'pipe', 'ignore']);
  const received = Buffer.from((await text(process.stdout!)).replaceAll(/\s/g, ''), 'hex');
  if (received.equals(message)) return 'echo';
  return received.equals(response(message, WEB)) ? 'web' : received.toString('hex');
}

async function withProxy(datapath: Datapath, sandbox: string, work: () => Promise<void>): Promise<void> {
  const redirect = await DnsRedirect.open(datapath.object);
  const sockets = new RedirectSockets(datapath.object.maps, `/proc/self/fd/${redirect.namespace}`);
  const proxy = new DnsProxy({
    resolverOf: () => (name) => lookUpName(datapath.object.maps.name, name, rig.ownerOf(1)),
    connect: (client, server) => sockets.connect(sandbox, client, server),
    redirect: (client, isOn) => sockets.set(client, isOn),
  });
  for (const [fd = -1, ...datagrams] of redirect.families.map((family) => redirect.openSockets(family))) {
    for (const each of datagrams) closeSync(each);
    await proxy.listen({ fd });
  }
  try {
    await work();
  } finally {
    redirect.close();
    proxy.close();
  }
  await rig.until(
    'its connections are closed',
    () => [...datapath.object.maps.direct.entries()].length === 0,
  );
}

test('the agent answers names of services over TCP while it runs, and policy applies to the server', async () => {
  using bpffs = loadedBpffs();
  await using world = await openWorld(netlink);
  world.serve(53);
  const datapath = await rig.startDatapath(bpffs.path);
  const made = await datapath.createEndpoint(rig.specOf(1));
  await datapath.activateEndpoint('endpoint-1', rig.ownerOf(1));
  await using client = await Sandbox.of(made, rig.specOf(1));
  client.ip('address', 'add', `${rig.specOf(1).ipv6}/128`, 'dev', 'eth0', 'nodad');
  client.ip('-6', 'route', 'add', 'default', 'via', 'fe80::1', 'dev', 'eth0');
  await rig.until('the server answers', () => client.send(WORLD, 53) === 'hello');
  const nameMap = new NameMap(datapath.object.maps.name);
  nameMap.set([{ name: 'web.weir', group: rig.ownerOf(1).network, addresses: [WEB] }]);
  for (let round = 0; round < 2; round++) {
    assert.equal(await ask(client, WORLD, 'web.weir'), 'echo', `without the agent, round ${round}`);
    await withProxy(datapath, client.namespace, async () => {
      for (const server of [WORLD, WORLD6]) {
        assert.equal(await ask(client, server, 'web.weir'), 'web', server);
        assert.equal(await ask(client, server, 'example.org'), 'echo', server);
      }
      datapath.enforcement.apply(DENY_DNS);
      const before = drops(datapath, 'DROP_POLICY_DENY');
      const denied = ask(client, WORLD, 'example.org');
      await rig.until('policy denies the server', () => drops(datapath, 'DROP_POLICY_DENY') > before);
      assert.equal(await ask(client, WORLD, 'web.weir'), 'web');
      assert.equal(await Promise.race([denied, Promise.resolve('')]), '', 'no answer of the server');
      datapath.enforcement.apply([]);
    });
  }
  await datapath.removeEndpoint('endpoint-1');
  await datapath.close();
  await netlink.deleteLink(netlink.link('nic0')!.index);
});
