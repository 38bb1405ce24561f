import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { SshConnection } from '../../base/kernel/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { HOSTS } from '../../cluster/index.ts';
import { downHost, type OtherHost, questionsTo } from '../../cluster/questions.test-support.ts';
import { POLICY_KEY } from '../../network/index.ts';
import { compileHostPolicy, type Rule } from '../../policy/index.ts';
import { entriesOf } from '../block/host.test-support.ts';
import { Host, MASQUERADE_PORTS, ruleOf } from './firewall.test-support.ts';
import { Lockout, sshNetworks } from './lockout-checks.ts';

const CLIENT = '192.0.2.1';
const SESSION: SshConnection = {
  client: CLIENT,
  clientPort: 50_000,
  server: '192.0.2.7',
  port: 22,
  protocol: 6,
};
const [ADMITS, CUTS, NODES] = [
  ruleOf(`${CLIENT}:22`),
  ruleOf('198.51.100.0/24:22'),
  ruleOf('remote-node:22'),
];
const LOCKOUT = { code: 'HOST_LOCKOUT' };
const BRIDGED = { addresses: ['172.18.0.2'], owner: { identity: 300 }, isBridged: true };
const CONTAINERS = [
  { addresses: ['10.210.0.2'], owner: { identity: 300 } },
  { addresses: ['10.210.0.3'], owner: { identity: RESERVED.init } },
];

/** `others` has the connections that a change would cut on each other host, or why it does not answer. */
async function start(context: TestContext, rules: Rule[] = []) {
  const host = new Host(context);
  const hostFirewall = await host.start(rules);
  const state = {
    sessions: [SESSION],
    others: new Map<string, OtherHost>(),
    spared: [] as string[],
  };
  const lockout = new Lockout(
    {
      ...{ hostFirewall, log: silentLog, config: { masqueradePorts: MASQUERADE_PORTS } },
      datapath: { endpoints: { list: () => [...CONTAINERS, BRIDGED] } },
      labelsOf: (identity) => (identity === 300 ? ['container:app=bastion'] : ['reserved:init']),
      questions: questionsTo(state.others),
      storedLists: { set: (name) => host.sets.get(name) },
      blockLists: { checkNetworks: (networks) => void (state.spared = networks.map(([cidr]) => cidr)) },
    },
    () => state.sessions,
  );
  return { host, hostFirewall, lockout, state };
}

test('rules cut the connections that pass now and would not pass then', async (context) => {
  const { lockout, state } = await start(context, [ruleOf('192.0.2.0/24:22')]);
  state.sessions = [
    SESSION,
    { ...SESSION, client: '192.0.2.2' },
    { ...SESSION, client: '192.0.2.2', isOutgoing: true },
    { ...SESSION, client: '203.0.113.1' },
  ];
  assert.deepEqual([lockout.cutBy([ADMITS]), lockout.cutBy([])], [[state.sessions[1]], []]);
});

test('a container of another host, which has a masquerade port, is not that host', async (context) => {
  const { host, lockout, state } = await start(context);
  host.clusterHosts = [CLIENT];
  state.sessions = [511, 512, 60_999, 61_000, 61_999, 62_000].map((clientPort) => ({
    ...SESSION,
    clientPort,
  }));
  assert.deepEqual(
    lockout.cutBy([NODES]).map(({ clientPort }) => clientPort),
    [512, 61_000, 61_999],
  );
});

test('a container of this host passes by its labels, not by its address', async (context) => {
  const { lockout, state } = await start(context);
  state.sessions = CONTAINERS.map(({ addresses: [client = ''] }) => ({ ...SESSION, client }));
  const cutBy = (list: string): string[] => lockout.cutBy([ruleOf(list)]).map(({ client }) => client);
  assert.deepEqual(
    [cutBy('app=bastion:22'), cutBy('app=other:22')],
    [['10.210.0.3'], ['10.210.0.2', '10.210.0.3']],
  );
});

test('a change of the rules for hosts is checked here, against the block lists, and on the hosts that answer', async (context) => {
  const { lockout, state } = await start(context);
  await assert.rejects(lockout.checkRules([], [CUTS]), LOCKOUT);
  state.others.set('silent', downHost).set('two', () => []);
  await lockout.checkRules([], [ADMITS]);
  assert.deepEqual(state.spared, [`${CLIENT}/32`]);
  state.others.set('three', () => [SESSION]);
  await assert.rejects(lockout.checkRules([], [ADMITS]), { ...LOCKOUT, message: /:22 on three$/ });
  await lockout.checkRules([ADMITS], [ADMITS, { endpointSelector: {}, ingress: [{}] }]);
});

test('other modes take any rules, and the mode enforce is then checked', async (context) => {
  const { hostFirewall, lockout } = await start(context, [CUTS]);
  lockout.checkEnforce();
  await hostFirewall.setMode('audit');
  assert.throws(() => lockout.checkEnforce(), LOCKOUT);
  hostFirewall.apply([ADMITS], () => {});
  await lockout.checkRules([ADMITS], [CUTS]);
  lockout.checkEnforce();
  await hostFirewall.close();
});

test('a set may lose a client only if another set admits it', async (context) => {
  const { host, lockout } = await start(context, [ruleOf('@office:22, @home:22')]);
  const [near, far] = [entriesOf('192.0.2.0/24'), entriesOf('198.51.100.0/24')];
  host.sets.set('office', near);
  assert.throws(() => lockout.checkSet('office', far), LOCKOUT);
  lockout.checkSet('office', entriesOf(CLIENT));
  lockout.checkSet('home', far);
  host.sets.set('home', near);
  lockout.checkSet('office', far);
});

test('a host whose session needs the cluster cannot leave it, and a backup must admit the session', async (context) => {
  const { host, lockout } = await start(context, [NODES]);
  lockout.checkLeave();
  host.clusterHosts = [CLIENT];
  assert.throws(() => lockout.checkLeave(), LOCKOUT);
  const restore = (key: string, rules: Rule[]): void =>
    lockout.checkRestore({
      cluster: 'c',
      entries: [
        { key: 'a', value: 1 },
        { key, value: { revision: 2, rules } },
      ],
    });
  assert.throws(() => restore(POLICY_KEY, [CUTS]), LOCKOUT);
  restore(POLICY_KEY, [ADMITS]);
  restore('other', [CUTS]);
});

test('a restore or a join names the set that this host lacks, and passes when it is imported', async (context) => {
  const { host, lockout } = await start(context);
  const value = { revision: 2, rules: [ruleOf('@office:22')] };
  const store = memoryStore();
  await store.put(POLICY_KEY, value);
  const restore = (): void => lockout.checkRestore({ cluster: 'c', entries: [{ key: POLICY_KEY, value }] });
  const refusal = { code: 'FIREWALL_SET', message: /names @office/, hint: /import FILE --list office --set/ };
  assert.throws(restore, refusal);
  await assert.rejects(lockout.checkJoin(store), refusal);
  host.sets.set('office', entriesOf(CLIENT));
  restore();
  await lockout.checkJoin(store);
});

test("a join is refused if the cluster's policy would cut the session, or open a host that is closed", async (context) => {
  const { hostFirewall, lockout } = await start(context);
  const join = async (
    rules: Rule[] | undefined,
    other: object | null = { address: '192.0.2.2' },
  ): Promise<void> => {
    const store = memoryStore();
    await store.put(`${HOSTS}two`, other);
    if (rules !== undefined) await store.put(POLICY_KEY, { revision: 2, rules });
    await lockout.checkJoin(store);
  };
  await join([], null);
  await assert.rejects(join([NODES]), LOCKOUT);
  await join([NODES], { address: '192.0.2.2', addresses: [CLIENT] });
  hostFirewall.apply([ruleOf('world:22')], () => {});
  await assert.rejects(join([ruleOf('world:22', 'two')]), { code: 'FIREWALL_LOST' });
  await join([ADMITS]);
  await join(undefined);
  await assert.rejects(join(undefined, { address: CLIENT }), LOCKOUT);
  await hostFirewall.setMode('audit');
  await join([]);
});

test('block lists spare the networks that rules admit to SSH, but not all addresses', () => {
  const toPorts = [{ ports: ['7', '22'].map((port) => ({ port, protocol: 'TCP' as const })) }];
  const rules: Rule[] = [
    ruleOf('10.1.0.0/16:22/tcp, 10.2.0.0/16:22/udp, 10.3.0.0/16:7, 0.0.0.0/0:22, world:22'),
    {
      nodeSelector: {},
      ingress: [{ fromCIDR: ['10.4.0.0/16'], toPorts }],
      ingressDeny: [{ fromCIDR: ['10.5.0.0/16'], toPorts }],
    },
  ];
  assert.deepEqual(
    sshNetworks(compileHostPolicy(rules, { name: 'one', labels: [] })).map(([cidr]) => cidr),
    ['10.1.0.0/16', '10.4.0.0/16'],
  );
});

test("a container on one of Docker's bridges passes by its address", async (context) => {
  const { lockout, state } = await start(context);
  state.sessions = [{ ...SESSION, client: BRIDGED.addresses[0]! }];
  const cuts = ['172.18.0.0/16:22', 'app=bastion:22'].map((list) => lockout.cutBy([ruleOf(list)]).length);
  assert.deepEqual(cuts, [0, 1]);
});
