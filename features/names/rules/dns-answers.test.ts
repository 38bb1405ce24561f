/** What the answers of a server allow, and when the rules of a container are worked out again. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { stoppedClock } from '../../../base/process/process.test-support.ts';
import { compile, ONLY_LABELS } from '../../../policy/index.ts';
import { TYPE } from '../proxy/message.ts';
import type { NameRules } from '../proxy/name-rules.ts';
import {
  CLIENT,
  FLOATING,
  FOREIGN,
  HOST,
  LEARN,
  LOCAL,
  OUTSIDE,
  SERVICE,
  rig,
  type Setup,
  UDP,
} from './dns-rules.test-support.ts';
import type { ProxiedNames } from './proxied-names.ts';

const dns = [{ matchName: 'api.example' }, { matchName: 'listed.test' }];
const rule = { egress: [{ toPorts: [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns } }] }] };
const PROTECT = [{ key: 'protect', value: 'shop', source: 'weir' }];
const ADDRESSES = ['198.51.100.1'];
const PORT = { port: 40_000, protocol: UDP };

test('an address without an owner is refused, and one without names has rules only for forwarded queries', () => {
  const { at, clients, datapath, endpoints } = rig({ rule });
  Object.assign(endpoints[1]!, { owner: undefined });
  Object.assign(datapath.enforcement, { hasNames: () => false, allowsDns: () => false });
  assert.deepEqual(at(OUTSIDE).searchDomains?.(), ['lan', 'corp.example']);
  assert.equal(clients.direct(CLIENT, OUTSIDE, UDP), undefined);
  for (const client of ['10.0.0.99', LOCAL])
    for (const way of ['direct', 'forwarded'] as const)
      assert.equal(clients[way](client, OUTSIDE, UDP)?.isAllowed('api.example'), false);
});

test('only answers of a server that Docker has configured or asks count, and none on an internal network', () => {
  const outcome = (server: string, way: 'direct' | 'at', noWorld = false): unknown[] => {
    const { learned, ...ways } = rig({ rule: LEARN, noWorld });
    const found = ways[way](server);
    void found.onAnswer('api.example', ADDRESSES, 60);
    return [learned, found.movedTo];
  };
  assert.deepEqual(outcome(OUTSIDE, 'direct'), [['api.example'], `in place of ${OUTSIDE}`]);
  assert.deepEqual(outcome(FOREIGN, 'at'), [['api.example'], `in place of ${FOREIGN}`]);
  assert.deepEqual(outcome(FOREIGN, 'direct'), [[], undefined]);
  assert.deepEqual(outcome(LOCAL, 'direct', true)[0], []);
});

test('the target of an allowed alias can be resolved, and its addresses count for the alias', () => {
  const { at, direct, learned, limited } = rig({ rule });
  const targets = ['cdn.test', 'listed.test'].map((name) => ({ name, ttl: 600 }));
  direct(FOREIGN).onAlias?.('api.example', targets);
  assert.deepEqual(
    ['api.example', 'cdn.test'].map((name) => at(OUTSIDE).isAllowed(name)),
    [true, false],
  );
  for (const alias of ['unlisted.example', 'api.example']) at(OUTSIDE).onAlias?.(alias, targets);
  assert.equal(at(OUTSIDE).isAllowed('cdn.test'), true);
  for (const [name, expected] of [
    ['cdn.test', ['unlisted.example', 'api.example']],
    ['listed.test', ['listed.test', 'unlisted.example', 'api.example']],
    ['audited.test', ['audited.test']],
  ] as const) {
    void at(OUTSIDE).onAnswer(name, ADDRESSES, 60);
    assert.deepEqual(learned.splice(0), expected);
  }
  void at(OUTSIDE).onAnswer('api.example', [...ADDRESSES, '198.51.100.2'], 60);
  assert.deepEqual(limited, ['api.example 198.51.100.2']);
});

test('an answer waits while the proxy loads the rules of its container', async (context) => {
  stoppedClock(context);
  const { at, redirect, asked, publisher } = rig({
    rule: { egress: [{ toFQDNs: [{ matchName: 'api.example' }] }] },
  });
  let load = (): void => {};
  redirect.loading = new Promise<void>((resolve) => void (load = resolve));
  assert.equal(await at(OUTSIDE).onAnswer('api.example', ADDRESSES, 60), true);
  assert.deepEqual(asked.splice(0), [{ topic: 'prepare', names: ['api.example'] }]);
  redirect.loading = undefined;
  load();
  await setImmediate();
  publisher.update();
  assert.equal(at(OUTSIDE).onAnswer('api.example', ['198.51.100.2'], 60), undefined);
});

test('a denied name is refused with the number of its rule, although another rule allows all names', () => {
  const { at, denied } = rig({ rule: LEARN, labels: ['weir:egress-deny=bad.example'] });
  assert.deepEqual(
    ['api.example', 'bad.example'].map((name) => at(OUTSIDE).isAllowed(name)),
    [true, false],
  );
  at(OUTSIDE).onDenied?.('bad.example', PORT);
  assert.deepEqual(
    denied.map(({ name, rule: number, direction, isAudited }) => [name, number, direction, isAudited]),
    [['bad.example', 2, 'egress', false]],
  );
});

test('audit mode of the client or the host forwards denied names, but not to a server that refuses the client', () => {
  const audited = (own: boolean, audit: boolean): unknown[] => {
    const { at, endpoints, datapath } = rig({ rule, noWorld: true });
    Object.assign(endpoints[0]!.owner!, { audit: own });
    Object.assign(datapath, { audit });
    return [LOCAL, OUTSIDE].map((server) => at(server).isAudited?.());
  };
  assert.deepEqual(
    [audited(false, false), audited(true, false), audited(false, true)],
    [
      [false, false],
      [true, false],
      [true, false],
    ],
  );
});

test('a change of policy, owner or endpoint applies at once, and one of the server within a second', (context) => {
  const pass = stoppedClock(context);
  const changes: ((parts: ReturnType<typeof rig>) => unknown)[] = [
    ({ datapath: { enforcement }, publisher }) => {
      Object.assign(enforcement, { compiled: compile([{ endpointSelector: {}, egress: [{}] }]) });
      enforcement.onApplied.emit();
      publisher.noteChange();
    },
    ({ endpoints: [client], publisher }) =>
      publisher.noteEndpoint(Object.assign(client!, { owner: { ...client!.owner, groups: [2] } })),
    ({ endpoints, publisher }) => {
      publisher.noteEndpoint(endpoints[0]!);
      Object.assign(endpoints, [{ ...endpoints[0], owner: { ...endpoints[0]!.owner!, groups: [2] } }]);
      publisher.noteEndpoint(endpoints[0]!);
    },
    ({ endpoints: [, server] }) => {
      Object.assign(server!, { owner: { ...server!.owner, network: 2 } });
      pass(1_000);
    },
  ];
  for (const [at, change] of changes.entries()) {
    const parts = rig({ rule: LEARN });
    const isAllowed = (): boolean => {
      parts.publisher.update();
      return parts.clients.direct(CLIENT, LOCAL, UDP)!.isAllowed('api.example');
    };
    assert.equal(isAllowed(), true);
    change(parts);
    assert.equal(isAllowed(), false, `change ${at}`);
  }
});

test('equal queries share their rules while nothing changes, so that they can share one answer', () => {
  const { at } = rig({ rule });
  const first = at(OUTSIDE);
  at(LOCAL);
  assert.equal(at(OUTSIDE), first);
});

test('with an upstream proxy, the agent chooses addresses in place of a trusted server, and audits unlisted names', async () => {
  const proxiedNames = sketchOf<ProxiedNames>({
    directDomains: [],
    addressesOf: async (_name, { isAudited }) => [isAudited ? 'audited' : 'by rules'],
  });
  const named = {
    egress: [...rule.egress, { toFQDNs: [{ matchName: 'api.example' }, { matchName: 'a.corp.example' }] }],
  };
  const chosen = async (name: string, setup: Partial<Setup>, audit?: 'client' | 'host', server = OUTSIDE) => {
    const { direct, endpoints, datapath } = rig({ rule: named, proxiedNames, ...setup });
    if (audit !== undefined)
      Object.assign(audit === 'host' ? datapath : endpoints[0]!.owner!, { audit: true });
    return (await direct(server).ownAddresses?.(name))?.join();
  };
  assert.deepEqual(
    [await chosen('other.test', {}, 'client'), await chosen('other.test', {}, 'host')],
    ['audited', 'audited'],
  );
  for (const result of [chosen('api.example', {}, 'host'), chosen('a.corp.example', {}, 'host')])
    assert.equal(await result, 'by rules');
  for (const result of [
    chosen('other.test', {}),
    chosen('b.corp.example', {}, 'host'),
    chosen('api.example', { proxiedNames: undefined }),
    chosen('api.example', { noWorld: true }),
    chosen('api.example', {}, undefined, FOREIGN),
  ])
    assert.equal(await result, undefined);
});

test('a name that is denied on a port does not resolve to an address at which the denial cannot hold', () => {
  const outcome = (entry: string, address: string, audit = false): [boolean | undefined, number] => {
    const { at, denied, datapath } = rig({ rule, labels: [`weir:egress-deny=${entry}`] });
    Object.assign(datapath, { audit });
    const isWithheld = at(OUTSIDE).withholds?.('api.example', [...ADDRESSES, address]);
    return [isWithheld, denied.filter((each) => each.rule !== 0 && each.isAudited === audit).length];
  };
  for (const address of [HOST, FLOATING, SERVICE, LOCAL])
    assert.deepEqual(outcome('api.example:22', address), [true, 1]);
  for (const entry of ['*.example:22/tcp', 'api.example:443-444', 'api.example:53/udp'])
    assert.deepEqual(outcome(entry, HOST), [true, 1], entry);
  assert.deepEqual(outcome('api.example:22', HOST, true), [false, 1]);
  assert.deepEqual(outcome('api.example:22', OUTSIDE), [false, 0]);
  for (const entry of ['other.example:22', 'api.example:443', 'api.example:3000 PUT', '*:22'])
    assert.deepEqual(outcome(entry, HOST), [false, 0], entry);
});

test('the rules for a public server that the client has chosen need no question, and follow its CIDR', () => {
  const [toCIDR, servers] = [['203.0.113.0/25'], [FOREIGN, '203.0.113.200']];
  const allows = (rules?: NameRules): unknown => rules?.isAllowed('api.example');
  for (const [each, expected] of [
    [{ ...LEARN, egressDeny: [{ toCIDR }] }, [false, true]],
    [
      {
        labels: PROTECT,
        egress: [...rule.egress, { toCIDR, toPorts: [{ ports: [{ port: '53', protocol: 'UDP' }] }] }],
      },
      [true, false],
    ],
    [rule, [false, false]],
  ] as const) {
    const { clients, publisher, direct } = rig({ rule: each });
    publisher.update();
    assert.deepEqual(
      servers.map((server) => allows(clients.direct(CLIENT, server, UDP))),
      expected,
    );
    assert.deepEqual(servers.map(direct).map(allows), expected, 'after a question');
  }
});

test('a protected service gets temporary errors, any other container once it sends mail, and a sandbox never', () => {
  const temporary = (setup: Setup): unknown[] => {
    const rules = rig(setup).at(OUTSIDE);
    return [TYPE.A, TYPE.MX, TYPE.A].map((type) => rules.isTemporary?.('bob.example', type));
  };
  assert.deepEqual(temporary({ rule: { ...rule, labels: PROTECT } }), [true, true, true]);
  assert.deepEqual(temporary({ rule }), [false, true, true]);
  assert.deepEqual(temporary({ rule, labels: [`${ONLY_LABELS}=true`] }), [false, false, false]);
});
