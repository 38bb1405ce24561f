import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { type FakeAgent, refuse, withCommands } from '../../base/command/fake-agent.test-support.ts';
import { addProtect, addReview } from './cli.ts';

const { fakeAgent, runWeir } = withCommands(addProtect, addReview);
const NO_BRIDGES = { 'GET /v1/bridges/preview?allHosts=true': [] };
const RULE = { subject: 'shop/web', direction: 'egress', action: 'allow', entry: 'db@shop:5432/tcp' };
const CHANGE = {
  revision: 2,
  scopes: [{ name: 'shop', state: 'enforced', since: '', watchedSeconds: 7_200 }],
  added: [RULE],
  removed: [],
  notes: [],
};

function inTerminal(agent: FakeAgent, line: string, typed: string) {
  const openStdin = () => Object.assign(Readable.from([typed]), { isTTY: true });
  return runWeir(line.split(' '), { env: { WEIR_SOCK: agent.socket }, openStdin });
}

const changes = ({ requests }: FakeAgent) =>
  requests.flatMap(({ body }) => (body && !('dryRun' in Object(body)) ? body : []));

test('--enforce shows the rules and the time, and applies just these after a yes', async () => {
  await using agent = await fakeAgent({ 'POST /v1/protection': CHANGE });
  const { err } = await inTerminal(agent, 'protect --all --enforce', 'Y\n');
  assert.match(err, /shop\/web +egress +db@shop:5432\/tcp\nshop: enforce, after watching for 2h\nGo on/);
  assert.deepEqual(changes(agent), [{ action: 'enforce', all: true, only: [RULE] }]);
});

test('no verdict changes without a yes, or after a mistake in the command', async () => {
  await using agent = await fakeAgent({ 'POST /v1/protection': CHANGE, ...NO_BRIDGES });
  for (const flags of ['--enforce', '--off', '--for 1h', '--remove a']) {
    assert.equal((await agent.weir(`protect shop ${flags}`)).code, 2);
    assert.equal((await inTerminal(agent, `protect shop ${flags}`, '\n')).code, 1);
  }
  for (const flags of ['--off', 'shop --all --off', 'shop --off --enforce', 'shop --since 1h'])
    assert.equal((await agent.weir(`protect ${flags} --yes`)).code, 2, flags);
  assert.deepEqual(changes(agent), []);
});

test('weir review asks for each entry in a terminal, and otherwise only lists them', async () => {
  const time = new Date().toISOString();
  const entries = ['a', 'b', 'c', 'd', 'e'].map((id) => ({
    id,
    kind: 'denied',
    client: 'web\u001B[2J',
    server: 'db',
    port: '80/tcp',
    firstSeen: time,
    lastSeen: time,
    count: 1,
    allows: [RULE],
  }));
  await using agent = await fakeAgent({
    'GET /v1/review': { entries, unavailable: [] },
    'POST /v1/review': CHANGE,
  });
  assert.match((await agent.weir('review')).out, /^a +denied +web \[2J +db +80\/tcp/m);
  await inTerminal(agent, 'review', 'a\nabort\nh\nd\nq\n');
  assert.deepEqual(changes(agent), [
    { action: 'allow', ids: ['a'] },
    { action: 'allow', seconds: 3_600, ids: ['c'] },
    { action: 'deny', ids: ['d'] },
  ]);
});

test('learning turns on the bridges of all hosts if a name is on one, and asks if rules begin to apply', async () => {
  const host = { state: 'off', containers: [], domainLists: [] };
  const web = { name: 'shop-web-1', project: 'shop', service: 'web', rules: ['label weir.egress=none'] };
  await using agent = await fakeAgent({
    'GET /v1/bridges/preview?allHosts=true': [
      { ...host, node: 'a' },
      { ...host, node: 'b', containers: [web] },
      { ...host, node: 'c', state: 'unknown', obstacle: 'it has an older version of weir' },
      {
        ...host,
        node: 'd',
        obstacle: 'the setting bridges is off',
        containers: [{ ...web, project: 'blog' }],
      },
    ],
    'PUT /v1/bridges': { on: true, containers: 1, cutOff: [] },
    'POST /v1/protection': CHANGE,
  });
  const turned = () => agent.requests.flatMap(({ body }) => (Object(body) as { node?: string }).node ?? []);
  const codes = { other: 0, '--all --enforce --yes': 0, shop: 2, 'blog --yes': 1 };
  for (const [words, code] of Object.entries(codes))
    assert.equal((await agent.weir(`protect ${words}`)).code, code, words);
  await agent.weir('protect --all --dry-run --yes');
  assert.deepEqual(turned(), []);
  assert.match(
    (await inTerminal(agent, 'protect shop/web', 'y\n')).err,
    /bridges of c: it has an older version/,
  );
  assert.deepEqual(turned().toSorted(), ['a', 'b']);
});

test('a request that is refused, or cannot be confirmed, leaves the bridges off', async () => {
  const containers = [{ name: 'web', rules: [] }];
  for (const [words, answer, turns] of [
    ['--all --yes', refuse(503, { code: 'CLUSTER_UNREACHABLE', message: 'upgrade' }), 0],
    ['--all --trial', CHANGE, 0],
    // The agent finds a container on a bridge only once the rules are on.
    ['web', refuse(404, { code: 'PROTECT_NOT_FOUND', message: 'no web' }), 1],
  ] as const) {
    await using agent = await fakeAgent({
      'GET /v1/bridges/preview?allHosts=true': [{ node: 'a', state: 'off', containers, domainLists: [] }],
      'PUT /v1/bridges': { on: true, containers: 1, cutOff: [] },
      'POST /v1/protection': answer,
    });
    assert.notEqual((await agent.weir(`protect ${words}`)).code, 0);
    assert.equal(agent.requests.filter(({ body }) => 'on' in Object(body)).length, turns, words);
  }
});

test('--auto, --trial and a file ask first, and --check needs no agent', async () => {
  await using agent = await fakeAgent({ 'POST /v1/protection': CHANGE, ...NO_BRIDGES });
  for (const flags of ['shop --auto', 'shop --trial', 'shop --after 1d --yes', 'shop --apply - --yes'])
    assert.equal((await agent.weir(`protect ${flags}`)).code, 2, flags);
  await agent.weir('protect --all --auto --after 2d --yes');
  assert.deepEqual(changes(agent), [{ action: 'auto', all: true, seconds: 172_800 }]);
  const check = (text: string) => runWeir(['protect', '--check', '-'], { readStdin: async () => text });
  assert.equal(
    (await check('containers: {db: {state: enforced, egress: [a.io:443]}}')).out,
    'The file is valid.\n',
  );
  assert.match((await check('containers: {db: {state: on}}')).err, /^weir: stdin:1:.*is no state.*\n$/);
});

test('weir review takes a width and a group, as flags and as answers', async () => {
  const time = new Date().toISOString();
  const entry = {
    kind: 'denied',
    client: 'web',
    port: '443/tcp',
    firstSeen: time,
    lastSeen: time,
    allows: [RULE],
  };
  const more = {
    widths: [{ name: 'pattern', allows: [{ ...RULE, entry: '*.a.io:443/tcp' }] }],
    group: { id: 'g1', name: 'a.io' },
  };
  const entries = ['b', 'c'].map((id) => ({ ...entry, ...more, id, server: `${id}.a.io` }));
  await using agent = await fakeAgent({
    'GET /v1/review': { entries, unavailable: [] },
    'POST /v1/review': CHANGE,
  });
  const { out, err } = await inTerminal(agent, 'review', 'p\ndg\n');
  assert.match(out + err, /g1: stands for all 2 entries of web -> a\.io[^]*\[p\] \*\.a\.io:443/);
  assert.equal((await agent.weir('review --deny b --width pattern')).code, 2);
  await agent.weir('review --allow g1 --width pattern');
  assert.deepEqual(changes(agent), [
    { action: 'allow', width: 'pattern', ids: ['b'] },
    { action: 'deny', ids: ['g1'] },
    { action: 'allow', width: 'pattern', ids: ['g1'] },
  ]);
});
