/** A real agent refuses each kind of change that would cut an open SSH connection, or open all ports. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { after, afterEach, before, describe, test } from 'node:test';
import { Client } from '../../base/command/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { POLICY_KEY } from '../../network/index.ts';
import { Client as Session, Mirror } from '../lab/sockets.ts';
import { Crowd } from './crowd.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { Place } from './place.ts';
import type { Sandbox } from './sandbox.ts';
import { scratchBpffs } from './scratch.ts';
import { openWorld, UPLINK, WORLD } from './world.ts';

await enterEmptyNamespace();

const LOCKOUT = { message: /would cut the SSH connection from 192\.0\.2\.1:\d+ to 192\.0\.2\.7:22/ };
const [FAR, REDIRECTED] = ['203.0.113.5', '20.0.0.5'];
const FORCED = { force: true };

/** Returns a rule for all hosts that opens SSH to these peers only. */
function admit(peers: object, name = 'ssh'): object {
  const toPorts = [{ ports: [{ port: '22', protocol: 'TCP' }] }];
  return { labels: [`name=${name}`], nodeSelector: {}, ingress: [{ ...peers, toPorts }] };
}

const CLIENT = admit({ fromCIDR: [`${WORLD}/32`] }, 'client');
const OTHERS = admit({ fromCIDR: ['198.51.100.0/24'] }, 'others');

describe('with an open SSH connection', () => {
  const crowd = new Crowd();
  let world: Sandbox, server: Mirror, session: Session;
  const setList = (id: string, text: string, query: object = {}): Promise<unknown> =>
    crowd.client.call('importBlockList', { id, query, body: Buffer.from(text) });
  const assertOpen = async (): Promise<void> => assert.equal(await session.get('/'), `200 ${WORLD}`);

  before(async () => {
    const netlink = Netlink.open();
    netlink.setLinkUp(1);
    world = await openWorld(netlink);
    netlink.close();
    await crowd.start();
    // any server on port 22 counts
    server = new Mirror(process, 22, ['0.0.0.0']);
    session = new Session(world, UPLINK, 22);
    await assertOpen();
  });
  afterEach(() => crowd.setPolicy([], FORCED));
  after(async () => {
    for (const each of [session, server]) each[Symbol.dispose]();
    await crowd.stop('SIGKILL');
    // The cluster has a public address, and so encrypts. wireguard-go runs until its device is deleted.
    for (const namespace of ['/proc/self/ns/net', world.namespace])
      spawnSync('nsenter', [`--net=${namespace}`, 'ip', 'link', 'delete', 'weir-wg1']);
    for (const each of [crowd, world]) await each[Symbol.asyncDispose]();
  });

  test('an import that would cut it is refused unless it is forced, and later changes are not', async () => {
    await assert.rejects(crowd.setPolicy([OTHERS]), LOCKOUT);
    await assertOpen();
    await crowd.setPolicy([OTHERS], FORCED);
    await crowd.setPolicy([admit({ fromCIDR: ['203.0.113.0/24'] })]);
  });

  test('a connection that a REDIRECT brings from another port needs that port, also against a block list', async (context) => {
    const chain = 'type nat hook prerouting priority dstnat; tcp dport 2222 redirect to :22;';
    execFileSync('nft', [`table ip other { chain redirecting { ${chain} }; }`]);
    context.after(() => void execFileSync('nft', ['delete table ip other']));
    // no list blocks the gateway
    world.ip('address', 'add', REDIRECTED, 'dev', 'lo');
    world.ip('route', 'add', UPLINK, 'dev', 'eth0', 'src', REDIRECTED);
    using redirected = new Session(world, UPLINK, 2222);
    world.ip('route', 'delete', UPLINK);
    assert.equal(await redirected.get('/'), `200 ${REDIRECTED}`);
    const setPorts = (entries: string): Promise<unknown> =>
      crowd.client.call('setFirewallRule', { body: { entries } });
    const refusal = { message: /would cut the SSH connection from [\d.:]+ to 192\.0\.2\.7:2222 / };
    await assert.rejects(setPorts('all:443'), refusal);
    await assert.rejects(setList('bad', REDIRECTED, { ports: '2222' }), refusal);
    await setPorts(`all:2222, ${WORLD}:22`);
    assert.equal(await redirected.get('/'), `200 ${REDIRECTED}`);
  });

  test('the deletion of the rule that admits it is refused', async () => {
    await crowd.setPolicy([CLIENT, OTHERS]);
    await assert.rejects(crowd.client.call('deletePolicy', { query: { labels: ['name=client'] } }), LOCKOUT);
    await assertOpen();
  });

  test('an import that would cut that of a container is refused', async () => {
    await crowd.createNetwork();
    const { sandbox, address } = await crowd.run(0, { app: 'bastion' });
    using inner = new Session(sandbox, UPLINK, 22);
    assert.equal(await inner.get('/'), `200 ${address}`);
    const from = (app: string): object => admit({ fromEndpoints: [{ matchLabels: { app } }] });
    await assert.rejects(crowd.setPolicy([CLIENT, from('other')]), {
      message: new RegExp(`from ${address}:`),
    });
    await crowd.setPolicy([CLIENT, from('bastion')]);
  });

  test('audit mode takes rules that would cut it, and the mode enforce is then refused unless it is forced', async () => {
    await crowd.client.call('setFirewallMode', { body: { mode: 'audit' } });
    await crowd.setPolicy([OTHERS]);
    await assert.rejects(crowd.client.call('setFirewallMode', { body: { mode: 'enforce' } }), LOCKOUT);
    await assertOpen();
    await crowd.client.call('setFirewallMode', { body: { mode: 'enforce' }, query: FORCED });
  });

  test('the set that admits it cannot lose its address unless that is forced, but other sets can', async () => {
    for (const id of ['office', 'home']) await setList(id, WORLD, { set: true });
    await crowd.setPolicy([admit({ fromSets: ['office'] })]);
    await assert.rejects(setList('office', '198.51.100.1', { set: true }), LOCKOUT);
    await setList('home', '198.51.100.1', { set: true });
    await assertOpen();
    await setList('office', '198.51.100.1', { set: true, ...FORCED });
  });

  test('an import is refused if a block list would then no longer spare its client', async () => {
    // no list blocks the gateway
    world.ip('address', 'add', FAR, 'dev', 'lo');
    world.ip('route', 'add', UPLINK, 'dev', 'eth0', 'src', FAR);
    using far = new Session(world, UPLINK, 22);
    world.ip('route', 'delete', UPLINK);
    assert.equal(await far.get('/'), `200 ${FAR}`);
    await crowd.setPolicy([CLIENT, admit({ fromCIDR: ['203.0.113.0/28'] })]);
    await setList('bad', '203.0.113.0/24');
    await assert.rejects(crowd.setPolicy([admit({ fromEntities: ['world'] })]), {
      message: new RegExp(`from ${FAR}:`),
    });
    assert.equal(await far.get('/'), `200 ${FAR}`);
    await crowd.client.call('deleteBlockList', { id: 'bad' });
  });

  test('a backup whose policy would cut it is refused', async () => {
    const body = {
      cluster: 'restored',
      entries: [{ key: POLICY_KEY, value: { revision: 2, rules: [OTHERS] } }],
    };
    await assert.rejects(crowd.client.call('restoreCluster', { body }), LOCKOUT);
  });

  describe('from the only host of a cluster', () => {
    const [place, bpffs] = [new Place(), scratchBpffs()];
    const first = new Client(place.api);
    let token: string;
    const setSharedPolicy = (...rules: object[]): Promise<unknown> =>
      first.call('importPolicy', {
        body: { files: [{ name: 'a', text: JSON.stringify(rules) }], replaceAll: true },
      });
    const join = (): Promise<unknown> =>
      crowd.client.call('joinCluster', { body: { token, host: WORLD, address: UPLINK, skipCheck: true } });
    const assertHosts = async (client: Client, count: number): Promise<void> =>
      eventually(async () => assert.equal((await client.call('listNodes')).length, count));

    before(async () => {
      const manager = ['nsenter', `--net=${world.namespace}`];
      await place.start({ bpffs: bpffs.path, 'node-name': 'first' }, { manager });
      ({ token } = await first.call('createCluster', { query: { address: WORLD } }));
      await eventually(() => first.call('createToken'));
    });
    after(async () => {
      // ends the process that holds the table, which outlives the agent
      await first.call('setFirewallMode', { body: { mode: 'off' } });
      await place[Symbol.asyncDispose]();
      bpffs[Symbol.dispose]();
    });

    test('that host has metrics on its certificates and on the members of etcd', async () => {
      const valuesOf = async (metric: string): Promise<number[]> =>
        (await first.call('metrics')).filter(({ name }) => name === metric).map(({ value }) => value);
      await eventually(async () => assert.deepEqual(await valuesOf('weir_etcd_members_healthy'), [1]));
      const expiries = await valuesOf('weir_certificate_expiry_timestamp_seconds');
      const years = expiries.map((time) => Math.round((time - Date.now() / 1000) / (365 * 86_400)));
      assert.deepEqual(years, [1, 10]);
    });

    test('a join is refused if the host would lose its firewall', async () => {
      await crowd.setPolicy([CLIENT]);
      await assert.rejects(join(), { message: /would open all ports of this host/ });
    });

    test("a join is refused if the cluster's policy would cut it", async () => {
      await setSharedPolicy(OTHERS);
      await assert.rejects(join(), LOCKOUT);
    });

    test('a host that admits only the cluster can join, but neither leave nor be cut off by the other host', async () => {
      await crowd.setPolicy([CLIENT]);
      await setSharedPolicy(admit({ fromEntities: ['remote-node'] }));
      await join();
      for (const client of [crowd.client, first]) await assertHosts(client, 2);
      await assertOpen();
      await assert.rejects(crowd.client.call('leaveCluster'), LOCKOUT);
      await eventually(async () => {
        await setSharedPolicy(admit({ fromEntities: ['remote-node'] }));
        await assert.rejects(setSharedPolicy(OTHERS), LOCKOUT);
      });
    });
  });
});
