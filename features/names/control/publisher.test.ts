import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { stoppedClock } from '../../../base/process/process.test-support.ts';
import { DomainSet, NEVER } from '../blocked/domain-set.ts';
import { pathKey } from '../resolver/protocol.ts';
import { CLIENT, LEARN, LOCAL, OUTSIDE, rig, toPorts, UDP } from '../rules/dns-rules.test-support.ts';

const ADS = await DomainSet.NONE.changed(() => true, [{ name: 'ads.test', flags: 0, until: NEVER }]);

/** Returns a host on which no container has rules with DNS names. */
function plainHost(isRunning = false) {
  const host = rig({ rule: { egress: [{}] } }, isRunning);
  host.datapath.enforcement.hasNames = () => false;
  return host;
}

type Host = ReturnType<typeof rig>;

function open(context: TestContext, rule: object = LEARN) {
  const pass = stoppedClock(context);
  const host = rig({ rule });
  host.publisher.update();
  return { ...host, pass };
}

test('a host without need has no resolver, no items and no periodic work', () => {
  const { publisher, link, state } = plainHost();
  assert.deepEqual([publisher.update(), link.isWanted, state.list()], [undefined, false, []]);
});

const NEEDS: Record<string, (host: Host) => unknown> = {
  'rules with DNS names': ({ datapath }) => (datapath.enforcement.hasNames = (identity) => identity === 300),
  "names in weir's map": ({ nameMap }) => (nameMap.isUsedBy = () => true),
  'a runtime without a DNS server': ({ endpoints: [client] }) => {
    Object.assign(client!, { gateways: [], owner: { ...client!.owner, lacksResolver: true } });
  },
  'a blocked domain': ({ blockedNames }) => blockedNames.use(new Map([['ads', ADS]])),
  'a served container': ({ publisher }) => publisher.served.add('container'),
};

for (const [need, cause] of Object.entries(NEEDS))
  test(`the resolver is started for ${need}, and gets all containers`, async () => {
    const host = plainHost();
    host.publisher.update();
    await cause(host);
    host.publisher.noteChange();
    host.publisher.update();
    assert.deepEqual(
      [host.link.isWanted, [...host.state.all('client').keys()]],
      [true, ['client', 'server']],
    );
  });

test('blocked domains need no resolver for pods, and a deleted list leaves the resolver', async () => {
  const { publisher, link, blockedNames, endpoints, state } = plainHost();
  const use = async (list: string): Promise<unknown[]> => {
    await blockedNames.use(new Map([[list, ADS]]));
    publisher.noteChange();
    publisher.update();
    return [link.isWanted, ...state.all('domains').keys()];
  };
  for (const { owner } of endpoints) Object.assign(owner!, { isPod: true });
  assert.deepEqual(await use('a'), [false]);
  Object.assign(endpoints[0]!.owner!, { isPod: false });
  assert.deepEqual(
    [await use('a'), await use('b')],
    [
      [true, 'a'],
      [true, 'b'],
    ],
  );
});

test('the resolver stops 30 seconds after the last container that needs it, whose items go at once', (context) => {
  const { publisher, link, endpoints, state, pass } = open(context, { egress: [{ toPorts }] });
  assert.notEqual(state.all('selectors').size, 0);
  publisher.noteEndpoint(endpoints.shift()!);
  publisher.update();
  assert.deepEqual(
    state
      .list()
      .map((item) => item.join(' '))
      .toSorted(),
    ['client server', 'host ', 'subject 301'],
  );
  pass(29_999);
  assert.deepEqual([publisher.update(), link.isWanted], [1000, true]);
  pass(1);
  assert.deepEqual([publisher.update(), link.isWanted], [undefined, false]);
});

test("an earlier agent's resolver stays for 30 seconds without need", (context) => {
  const pass = stoppedClock(context);
  const { publisher, link } = plainHost(true);
  const wanted = [29_999, 1].map((ms) => (pass(ms), publisher.update(), link.isWanted));
  assert.deepEqual(wanted, [true, false]);
});

test('a change of a DNS server in a container changes the rules of its clients at once', (context) => {
  const { publisher, clients, endpoints } = open(context);
  const server = endpoints[1]!;
  const isAllowed = (): boolean => clients.forwarded(CLIENT, LOCAL, UDP).isAllowed('api.example');
  assert.equal(isAllowed(), true);
  const labels = [...server.owner!.labels, 'container:weir.ingress=none'];
  publisher.noteEndpoint(Object.assign(server, { owner: { ...server.owner, identity: 302, labels } }));
  publisher.update();
  assert.equal(isAllowed(), false);
});

test('an endpoint that is no DNS server is described alone, and an update without a change describes nothing', (context) => {
  const { publisher, endpoints, dnsRules, state, pass } = open(context);
  const at = context.mock.method(dnsRules, 'at');
  const added = { ...endpoints[1]!, key: 'added', addresses: ['10.0.0.77'] };
  endpoints.push(added);
  publisher.noteEndpoint(added);
  publisher.update();
  const { version } = state;
  pass(1000);
  publisher.update();
  assert.deepEqual(
    [state.all('client').has('added'), at.mock.callCount(), state.version],
    [true, 0, version],
  );
});

test("the host's audit mode reaches the resolver without an event", (context) => {
  const { publisher, datapath, state } = open(context);
  Object.assign(datapath, { audit: true });
  publisher.update();
  assert.equal(state.get('client', 'client')?.isAudited, true);
});

test('a container keeps its rules for its own servers and for the latest 64 others', (context) => {
  const { publisher, endpoints, state } = open(context);
  const pathTo = (server: string) => ({ server, protocol: UDP, isOfDocker: false });
  for (let at = 0; at <= 64; at++) publisher.refresh([endpoints[0]!], pathTo(`192.168.0.${at}`));
  const isKnown = (server: string): unknown =>
    state.get('client', 'client')?.paths.has(pathKey(pathTo(server)));
  assert.deepEqual([OUTSIDE, '192.168.0.0', '192.168.0.1', '192.168.0.64'].map(isKnown), [
    true,
    false,
    true,
    true,
  ]);
});
