/** An engine must decide as `decideRequest` does, which `weir policy trace` calls. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { after, test } from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import type { RequestRecord, Slot, SlotSide } from '../../features/l7/index.ts';
import { decideRequest } from '../../policy/index.ts';
import type { HttpRequest, HttpRule } from '../../policy/index.ts';
import { pathPattern } from '../../policy/requests/random-pattern.test-support.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { longTest } from '../support/long.ts';
import { Random, SEED } from '../support/random.ts';
import { ENGINE, httpSide, httpSlot, pathOf, ProxyRig, requestText, until } from '../api/requests-rig.ts';

enterOwnNamespace();
/** In HAProxy, they have the same map. */
const [SLOT, NEIGHBOUR] = [1, 129];
const rig = await ProxyRig.start([SLOT, NEIGHBOUR]);
after(() => rig[Symbol.asyncDispose]());
for (const slot of [SLOT, NEIGHBOUR])
  await rig.serve(
    slot,
    createServer((_, response) => response.end()),
  );

const random = new Random(SEED);
const some = <T>(most: number, make: () => T): T[] => Array.from({ length: random.below(most + 1) }, make);
const PIECES = [
  'a',
  'b',
  '/',
  '.*',
  '.*',
  '[ab]+',
  '(a|/b)',
  'a?',
  '\\.',
  '[^/]*',
  '\\?.*',
  '(?i:A)',
  '(a/){1,2}',
  '%2e',
  '%2F',
  '[^/]+',
  '(/[^/]+)*',
  '(a|b|/)+',
  '(\\?a)?',
  '[/?]',
  '.+',
  '[^a]',
  ';',
];
const VALUES = ['1', '12', 'a', '', '1, 2', 'a "b" \\1 %[src] #', 'ä'];

function randomRule(): HttpRule {
  const name = (): string => random.pick(['X-A', 'x-b']);
  const regex = (): string => random.pick(['[0-9]+', '.*', '[^a]*', '1|ä', '\\S+\\s.*', '(1|12|a)+']);
  return {
    ...(random.once(3) && { method: random.pick(['GET', 'GET|PUT', 'P.*', 'GE']) }),
    ...(!random.once(4) && {
      path: `/${some(3, () => random.pick(PIECES)).join('')}`,
      ...(random.once(3) && { anyQuery: true }),
    }),
    ...(random.once(4) && { host: random.pick(['api', 'API:80', '.*\\.org', '[^x]+']) }),
    ...(random.once(5) && { headers: [`${name()}: ${random.pick(VALUES)}`] }),
    ...(random.once(4) && {
      headerMatches: [
        {
          name: name(),
          ...random.pick([{ regex: regex() }, { regex: regex() }, { value: '1' }, {}]),
          // An agent with Envoy refuses such a rule.
          ...(random.once(4) && ENGINE !== 'envoy' && { mismatch: 'LOG' }),
        },
      ],
    }),
  };
}

function randomSide(): SlotSide {
  return { ...httpSide(...some(4, () => some(20, randomRule))), isAudited: random.once(4) };
}

function randomRequest(): HttpRequest {
  const pieces = ['a', 'a', 'b', 'b', '/', '/', 'A', '.', '?', '%2e', ';', '%2F', '%2f', '%', '%3B', '%61'];
  return {
    kind: 'http',
    method: random.pick(['GET', 'PUT', 'POST']),
    path: `/${some(4, () => random.pick(pieces)).join('')}`,
    host: random.pick(['api', 'Api:80', 'x.org', 'x.org:8080']),
    headers: some(3, () => [random.pick(['x-a', 'X-B', 'xx-a']), random.pick(VALUES)] as const),
  };
}

function expectedOf(
  slot: Slot,
  request: HttpRequest,
): Pick<RequestRecord, 'verdict' | 'direction' | 'rule'> | undefined {
  const sides = (['egress', 'ingress'] as const).flatMap((direction) => {
    const side = slot[direction];
    if (side === undefined) return [];
    const { isAllowed, rule } = decideRequest(side.filter, request);
    return [
      { verdict: isAllowed ? 'allowed' : side.isAudited ? 'audited' : 'denied', direction, rule } as const,
    ];
  });
  const first = (wanted: string) => sides.find(({ verdict }) => verdict === wanted);
  return first('denied') ?? first('audited') ?? sides.at(-1);
}

async function compare(slot: Slot, requests: HttpRequest[]): Promise<void> {
  rig.records.length = 0;
  const talk = rig.connect(slot.number);
  const statuses: number[] = [];
  for (const { method, path, host, headers } of requests) {
    const lines = headers.map(([name, value]) => `${name}: ${value}`);
    statuses.push(await talk.status(`${method} ${path}`, `Host: ${host}`, ...lines));
  }
  talk.socket.destroy();
  await until('all records', () => rig.records.length === requests.length);
  for (const [at, request] of requests.entries()) {
    const { verdict, direction, rule } = rig.records[at]!;
    assert.deepEqual(
      { verdict, direction, rule },
      expectedOf(slot, request),
      JSON.stringify([request, slot]),
    );
    assert.equal(statuses[at], verdict === 'denied' ? 403 : 200);
  }
}

function get(path: string): HttpRequest {
  return { kind: 'http', method: 'GET', path, host: 'api', headers: [] };
}

test('gives random requests the verdict, side and rule of decideRequest', async () => {
  for (let round = 0; round < sized(4, 60, 1000); round++) {
    const slots = [SLOT, NEIGHBOUR].map((number): Slot => ({
      ...{ number, kind: 'http' },
      ...random.pick([
        { egress: randomSide() },
        { ingress: randomSide() },
        { egress: randomSide(), ingress: randomSide() },
      ]),
    }));
    await rig.engine.apply(slots);
    for (const slot of slots) await compare(slot, Array.from({ length: 25 }, randomRequest));
  }
});

test('gives paths the verdict of decideRequest, for random patterns in the whole grammar', async () => {
  for (let round = 0; round < sized(10, 30, 300); round++) {
    const patterns = await fc.sample(pathPattern, { seed: random.word(), numRuns: 4 });
    const slot = httpSlot(
      SLOT,
      ...patterns.map(({ text: path }): HttpRule => ({ path, ...(random.once(3) && { anyQuery: true }) })),
    );
    await rig.engine.apply([slot]);
    // a target with other bytes is malformed
    const paths = patterns.flatMap(({ examples }) => examples.filter((each) => /^[!-~]+$/.test(each)));
    await compare(slot, paths.map(get));
  }
});

longTest('finds the first of 1,000 rules that allows a request', async () => {
  const rules = Array.from({ length: 1000 }, (_, at) => ({ method: 'GET', path: `/api/${999 - at}(/.*|0)` }));
  const slot = httpSlot(SLOT, ...rules);
  await rig.engine.apply([slot]);
  await compare(
    slot,
    ['999/', '900/a', '899/', '10', '0/', '1'].map((end) => get(`/api/${end}`)),
  );
});

test('takes a pattern with large counts', async () => {
  const slot = httpSlot(
    SLOT,
    { path: '(/[^/]+){1,100}/x|(/[^/]{1,200}){1,3}' },
    { path: '/[^/]{1,1000}(/.*)?' },
  );
  await rig.engine.apply([slot]);
  await compare(slot, ['/a/b?c', `/${'a'.repeat(900)}/b%2Fc`, `/${'a'.repeat(1001)}`].map(get));
});

test('denies a request on which a pattern needs too much work', async () => {
  const slot = httpSlot(SLOT, { path: '/(a+)+[bc]x?/.*' });
  await rig.engine.apply([slot]);
  await compare(slot, [get(`/${'a'.repeat(1000)}b`), get('/ab/')]);
});

test('records queries and headers if the settings ask for values', async () => {
  await rig.reopen({ recordsValues: true });
  await rig.engine.apply([httpSlot(SLOT, {})]);
  rig.connect(SLOT).send(requestText('GET http://api/a?b="c"', 'X-A: ä\t|#'));
  const { request } = await rig.record((record) => pathOf(record)?.includes('?') === true);
  const headers = [
    ['host', 'api'],
    ['x-a', 'ä\t|#'],
  ];
  assert.deepEqual(request, { ...get('/a?b="c"'), headers: ENGINE === 'envoy' ? [] : headers });
});

test('allows long values for which a pattern repeats a group', async () => {
  const slot = httpSlot(SLOT, {
    path: String.raw`/a\?q=([a-z]|%[0-9A-F]{2})+(&[a-z]+=(\w|-)*)*`,
    headerMatches: [{ name: 'Authorization', regex: String.raw`Bearer (\w|-|\.)+` }],
  });
  await rig.engine.apply([slot]);
  const talk = rig.connect(SLOT);
  for (const length of [1_400, 5_000]) {
    const [line, header] = [
      `GET /a?q=${'a%20'.repeat(length / 4)}&b=c`,
      `Authorization: Bearer ${'a-.b'.repeat(length / 4)}`,
    ];
    const statuses = [
      await talk.status(line, header),
      await talk.status(`${line}&`, header),
      await talk.status(line, `${header}!`),
    ];
    assert.deepEqual(statuses, [200, 403, 403]);
  }
});

test('after `catchUp`, the last request of a burst has been reported', async () => {
  await rig.engine.apply([httpSlot(SLOT, { method: 'GET' })]);
  for (const count of [0, 1, 300, 600]) {
    const talk = rig.connect(SLOT);
    for (let sent = 0; sent < count; sent++) assert.equal(await talk.status('GET /burst'), 200);
    assert.equal(await talk.status(`PUT /after/${count}`), 403);
    await rig.engine.catchUp(new AbortController().signal);
    assert.ok(rig.records.map(pathOf).includes(`/after/${count}`), `after ${count} requests`);
    await rig.engine.catchUp(new AbortController().signal);
  }
});
