/** Requests between containers through the proxy of a real agent: what `weir allow` ends, and what flows show. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, before, describe, test } from 'node:test';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { Client, Mirror } from '../lab/sockets.ts';
import { Crowd, type RunningMember } from './crowd.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';

await enterEmptyNamespace();
execFileSync('ip', ['link', 'set', 'lo', 'up']);

/** The containers of each `app` have a path of their own, so that only they share a set of rules. */
const RULES = ['alone', 'twin'].map((app) => ({
  endpointSelector: { matchLabels: { app } },
  egress: [
    {
      toEndpoints: [{ matchLabels: { app: 'server' } }],
      toPorts: [{ ports: [{ port: '80' }], rules: { http: [{ path: `/${app}.*` }] } }],
    },
  ],
}));

/** One set of rules for all peers. */
const WIDE = {
  endpointSelector: { matchLabels: { app: 'wide' } },
  egress: [
    { toEndpoints: [{}], toPorts: [{ ports: [{ port: '80' }], rules: { http: [{ path: '/wide' }] } }] },
  ],
};

const allowOf = (path: string): string => `app=server:80 GET ${path}`;
const statusOf = async (client: Client, path: string): Promise<string> =>
  (await client.get(path)).split(' ')[0]!;

describe('requests through the proxy of an agent', () => {
  const crowd = new Crowd();
  let server: RunningMember, box: RunningMember, mirror: Mirror | undefined;
  const connect = ({ sandbox }: RunningMember): Client => new Client(sandbox, server.address, 80);
  const allow = async ({ name: id }: RunningMember, path: string): Promise<string[]> =>
    (await crowd.client.call('addAllows', { id, body: { rules: [allowOf(path)] } })).warnings;

  before(async () => {
    await crowd.start();
    await crowd.createNetwork();
    [server, box] = [await crowd.run(0, { app: 'server' }), await crowd.run(1, { app: 'alone' })];
    mirror = new Mirror(server.sandbox, 80, ['0.0.0.0']);
    await crowd.setPolicy([...RULES, WIDE]);
  });
  after(async () => {
    mirror?.[Symbol.dispose]();
    await crowd[Symbol.asyncDispose]();
  });

  test('the removal of an allow ends the connections that need it, and no others', async () => {
    using earlier = connect(box);
    assert.equal(await statusOf(earlier, '/alone'), '200');
    for (const path of ['/removed', '/kept']) await allow(box, path);
    using removed = connect(box);
    using kept = connect(box);
    using later = connect(box);
    const flows = await crowd.monitor();
    const requests = [
      [removed, '/removed'],
      [kept, '/kept'],
      [later, '/alone/later'],
    ] as const;
    for (const [client, path] of requests) assert.equal(await statusOf(client, path), '200');
    await until('the agent knows the requests', () =>
      requests.every(([, path]) => flows().some((line) => line.includes(path))),
    );

    await crowd.client.call('removeAllows', { id: box.name, query: { rule: [allowOf('/removed')] } });
    assert.match(await statusOf(removed, '/alone'), /^(closed|E[A-Z]+)$/);
    assert.equal(await statusOf(kept, '/kept'), '200');
    for (const client of [earlier, later]) assert.equal(await statusOf(client, '/alone'), '200');
  });

  test('beside a container with the same rules, an allow ends a connection after a 403, and warns of the others', async () => {
    const [first, twin] = [await crowd.run(2, { app: 'twin' }), await crowd.run(3, { app: 'twin' })];
    using refused = connect(first);
    using busy = connect(first);
    using ofTwin = connect(twin);
    const flows = await crowd.monitor();
    assert.equal(await statusOf(busy, '/twin'), '200');
    assert.deepEqual([await statusOf(ofTwin, '/new'), await statusOf(refused, '/new')], ['403', '403']);
    await until('the agent knows both', () => flows().filter((line) => line.includes('/new')).length >= 2);

    assert.match(
      (await allow(first, '/new')).join(),
      /connections from before the first allow keep their rules/,
    );
    assert.match(await statusOf(refused, '/new'), /^(closed|E[A-Z]+)$/);
    using next = connect(first);
    const statuses = [
      await statusOf(next, '/new'),
      await statusOf(busy, '/twin'),
      await statusOf(ofTwin, '/new'),
    ];
    assert.deepEqual(statuses, ['200', '200', '403']);
  });

  test('an allow for one of several peers with the same rules resets the connections to it, and further changes of its rules do not', async () => {
    const [wide, other] = [await crowd.run(4, { app: 'wide' }), await crowd.run(5, { app: 'other' })];
    using _ = new Mirror(other.sandbox, 80, ['0.0.0.0']);
    using earlier = connect(wide);
    using toOther = new Client(wide.sandbox, other.address, 80);
    for (const client of [earlier, toOther]) assert.equal(await statusOf(client, '/wide'), '200');
    await allow(wide, '/first');
    assert.match(await statusOf(earlier, '/wide'), /^(closed|E[A-Z]+)$/);

    using later = connect(wide);
    const flows = await crowd.monitor();
    assert.equal(await statusOf(later, '/wide'), '200');
    await until('the agent knows the request', () => flows().some((line) => line.includes('/wide')));
    await allow(wide, '/second');
    await crowd.client.call('removeAllows', { id: wide.name, query: { rule: [allowOf('/first')] } });
    assert.equal(await statusOf(later, '/wide'), '200');
    await crowd.client.call('removeAllows', { id: wide.name });
    assert.equal(await statusOf(toOther, '/wide'), '200');
  });

  test('flows do not show the value of a secret that a container sends', async () => {
    await crowd.client.call('setSecret', { id: 'key', body: { value: 'sk-1234' } });
    const flows = await crowd.monitor();
    using client = connect(box);
    assert.equal(await statusOf(client, '/alone/sk-1234'), '200');
    await eventually(() => assert.match(flows().join(), /\/alone\/\S/));
    assert.match(flows().join(), /\/alone\/\[secret\]/);
    assert.doesNotMatch(flows().join(), /sk-1234/);
  });
});
