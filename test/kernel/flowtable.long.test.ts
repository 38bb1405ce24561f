/** A real agent on a host that offloads forwarded connections to a flowtable. `scripts/test --kernels` has a kernel for it. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { TCP } from '../../base/core/index.ts';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { isKernelAtLeast, Netlink, trackedConnectionsOf } from '../../base/kernel/index.ts';
import { CUT } from '../../network/datapath/index.ts';
import { Client, Mirror } from '../lab/sockets.ts';
import { Crowd } from './crowd.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { openWorld, UPLINK, WORLD } from './world.ts';

await enterEmptyNamespace();

const SIZE = 500_000;
const FLOWTABLE = `table inet speed {
  flowtable fast { hook ingress priority 0; devices = { nic0 }; }
  chain forward { type filter hook forward priority -10; meta l4proto { tcp, udp } flow add @fast; }
}`;

const entryOf = (port: number) =>
  [...trackedConnectionsOf(TCP, CUT)].find(({ destination }) => destination.port === port);

test('connections work through a flowtable, and end when the host firewall or the policy denies them', async (t) => {
  const netlink = Netlink.open();
  netlink.setLinkUp(1);
  await using world = await openWorld(netlink);
  netlink.close();
  const { stderr } = spawnSync('nft', [FLOWTABLE], { encoding: 'utf8' });
  if (/No such file|not supported/.test(stderr)) return t.skip('this kernel has no flowtables');
  assert.equal(stderr, '');
  t.after(() => spawnSync('nft', ['delete table inet speed']));
  await using crowd = new Crowd();
  await crowd.start();
  await crowd.createNetwork();
  const [web, admin] = [await crowd.run(1, { app: 'web' }), await crowd.run(2, { app: 'admin' })];
  await crowd.publish(web, 8080, 80);
  await crowd.publish(admin, 8081, 80);
  using site = new Mirror(web.sandbox, 80, ['0.0.0.0']);
  using panel = new Mirror(admin.sandbox, 80, ['0.0.0.0']);
  using _ = new Mirror(world, 443, ['0.0.0.0']);
  using visitor = new Client(world, UPLINK, 8080);
  using stranger = new Client(world, UPLINK, 8081);
  using outgoing = new Client(web.sandbox, WORLD, 443);
  for (const client of [visitor, stranger]) assert.equal(await client.get('/', SIZE), `200 ${WORLD}`);
  assert.equal(await outgoing.get('/', SIZE), `200 ${UPLINK}`);
  for (const port of [8080, 8081, 443]) assert.equal(entryOf(port)?.isOffloaded, true);

  const flows = await crowd.monitor();
  const isDropped = (port: number): boolean =>
    flows().some((line) => /drop/i.test(line) && new RegExp(`:${port}\\b`).test(line));
  await crowd.client.call('setFirewallRule', { body: { entries: 'world:8080' } });
  await eventually(async () => {
    if (entryOf(8081)?.hasLabel === true) return;
    assert.ok(!isKernelAtLeast('6.12'), 'the connection is cut');
    assert.match(
      JSON.stringify(await crowd.client.call('getStatus')),
      /denied connections to port 8081 open/,
    );
  });
  if (entryOf(8081)?.hasLabel === true) {
    // The flowtable forgets the connection a moment later. A server ignores empty lines.
    await until('the firewall drops', () => (stranger.socket.write('\r\n'), isDropped(8081)));
    void stranger.get('/denied');
  }
  assert.equal(await visitor.get('/', SIZE), `200 ${WORLD}`);
  assert.deepEqual(panel.seen, ['/']);

  await crowd.setPolicy([
    { endpointSelector: { matchLabels: { app: 'web' } }, ingressDeny: [{ fromEntities: ['world'] }] },
  ]);
  void visitor.get('/denied');
  await until('the policy drops', () => isDropped(80));
  assert.deepEqual(site.seen, ['/', '/']);
  await crowd.client.call('deleteFirewallRule');
  await until('the cut connection is released', () => entryOf(8081)?.hasLabel !== true);
});
