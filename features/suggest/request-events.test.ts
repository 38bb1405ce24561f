import assert from 'node:assert/strict';
import test from 'node:test';
import { atOnce } from '../../base/core/turns.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { longTest, sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Endpoint } from '../../network/datapath/index.ts';
import { ConnectionLog, type RequestEvent } from '../../observe/index.ts';
import {
  decideRequest,
  parsePolicy,
  pathProblem,
  type Request,
  type RequestFilter,
  type Rule,
  ruleOfTexts,
} from '../../policy/index.ts';
import { requestPublisher, type RequestRecord } from '../l7/index.ts';
import { withAllNames } from './end-names.ts';
import { endsOfRequest } from './ends.ts';
import { suggestionsFor } from './suggestions.ts';

const [CLIENT, WEB, REMOTE, OUTSIDE] = ['10.0.0.1', '10.0.0.2', '10.0.1.1', '198.51.100.1'];

const ENDPOINTS = Object.entries({ client: CLIENT, web: WEB }).map(([containerName, address], at) => {
  const owner = { containerId: containerName, containerName, identity: 301 + at, labels: [] };
  return { endpointId: 1 + at, addresses: [address], owner } as object as Endpoint;
});

function open(filters: RequestFilter[] = []) {
  const clock = { now: 0 };
  const names = {
    endpoints: () => ENDPOINTS,
    remote: (address: string) => (address === REMOTE ? { name: 'far', labels: [] } : undefined),
    nameOf: () => undefined,
    filtersOf: () => filters,
  };
  const connections = new ConnectionLog({
    describe: () => undefined,
    answerOf: () => 'accepted',
    describeRequest: (event) => endsOfRequest(names, event),
    now: () => clock.now,
  });
  const events: RequestEvent[] = [];
  const partyAt = (address: string) => {
    const local = ENDPOINTS.find(({ addresses }) => addresses.includes(address));
    return {
      endpoint: local?.endpointId ?? 0,
      identity: local?.owner?.identity ?? (address === REMOTE ? 400 : 2),
    };
  };
  const publish = requestPublisher({
    ...sketchOf<Parameters<typeof requestPublisher>[0]>({
      monitor: { names: { partyAt }, publish: (event) => void events.push(event as RequestEvent) },
      policy: { revision: 7 },
    }),
    connections,
  });
  const send = (request: Request, change: Partial<RequestRecord> = {}): void => {
    clock.now += 100;
    const ends = { client: { address: CLIENT, port: 4242 }, server: { address: WEB, port: 80 } };
    publish({ time: 0, ...ends, request, verdict: 'allowed', direction: 'ingress', rule: 1, ...change });
  };
  const all = (since = 0): api.PolicySuggestion[] => atOnce(suggestionsFor)(connections.since(since));
  const web = (since = 0): api.PolicySuggestion => all(since).find(({ name }) => name === 'web')!;
  return { clock, connections, events, send, all, web };
}

function http(line: string): Request {
  const [method = '', path = ''] = line.split(' ');
  return { kind: 'http', method, path, host: 'web', headers: [] };
}

function kafka(apiKey: number, ...topics: string[]): Request {
  return { kind: 'kafka', apiKey, apiVersion: 9, clientID: 'app', topics };
}

function suggestedFor(requests: readonly Request[]): api.PolicySuggestion {
  const { send, web } = open();
  for (const request of requests) send(request);
  return web();
}

function allows({ ingress = [] }: Rule, request: Request): boolean {
  const all = ingress.map(({ toPorts }) => toPorts?.[0]?.rules ?? { http: [{}] });
  const layer = all
    .flatMap((rules): object[] => rules.http ?? rules.kafka ?? [])
    .map((match) => ({ rule: 1, match }));
  return decideRequest({ kind: request.kind, layers: [layer] } as RequestFilter, request).isAllowed;
}

/** Returns the rules of the suggested policy file and of the suggested label. */
function imported({ rule, ingress }: api.PolicySuggestion): [Rule, Rule] {
  return [
    parsePolicy(JSON.stringify([rule]), 'suggested.json')[0]!,
    ruleOfTexts({}, { ingress: ingress.join(', ') }),
  ];
}

function expectExact(suggestion: api.PolicySuggestion, seen: Request[], others: Request[]): void {
  for (const rule of imported(suggestion)) {
    assert.deepEqual(
      seen.filter((request) => !allows(rule, request)),
      [],
    );
    assert.deepEqual(
      others.filter((request) => allows(rule, request)),
      [],
    );
  }
}

test('finds endpoints and identities by the addresses of a request', () => {
  const { send, events } = open();
  for (const address of [CLIENT, REMOTE, OUTSIDE]) send(http('GET /'), { client: { address, port: 1 } });
  assert.deepEqual(
    events.map((each) => [each.sourceEndpoint, each.sourceIdentity, each.destinationEndpoint, each.revision]),
    [
      [1, 301, 2, 7],
      [0, 400, 2, 7],
      [0, 2, 2, 7],
    ],
  );
});

test('suggests methods and paths that allow the requests that were seen, and no others', () => {
  const seen = [
    ...['GET /', 'GET /a.css', 'GET /users/12', 'PUT /users/7', 'GET /find?', 'GET /find', 'GET /$a,b'],
    'DELETE /jobs/0b9c2f64-5d0e-4c56-9a51-7f3e8d21c6aa',
  ].map(http);
  const suggestion = suggestedFor(seen);
  assert.deepEqual(suggestion.ingress, [
    'client:80 GET /',
    String.raw`client:80 GET /\x24a\x2cb`,
    String.raw`client:80 GET /a\.css`,
    String.raw`client:80 GET /find(\?.*)?`,
    'client:80 DELETE /jobs/[-0-9a-fA-F]{36}',
    'client:80 GET|PUT /users/[0-9]+',
  ]);
  const others = ['POST /', 'GET /aXcss', 'GET /users/me', 'GET /users/1/key', 'DELETE /users/1'];
  expectExact(suggestion, [...seen, http('GET /find?q=1'), http('GET /users/99')], others.map(http));
  assert.deepEqual(
    imported(suggestion).map((rule) => allows(rule, http('GET /?a'))),
    [false, true],
  );
});

test('a name with an encoded slash stays allowed in a folder with many names', () => {
  const names = [
    '@a%2fb',
    ...Array.from({ length: 20 }, (_, at) => `p${at}`),
    '@a%2fc',
    `${'x'.repeat(90)}%2Fd/e`,
  ];
  for (const some of [names.slice(0, -1), names]) {
    const seen = some.map((name) => http(`GET /npm/${name}`));
    expectExact(suggestedFor(seen), seen, [http('GET /other')]);
  }
});

test('a request with the segment . of apt allows its folder', () => {
  const seen = ['GET /debian/./Packages', 'GET /debian/./a_1.0.deb', 'GET /v1.2/7/./Release'].map(http);
  expectExact(suggestedFor(seen), seen, [http('GET /other')]);
});

test('requests to an address count only for their host, and a name without rules keeps its whole port', () => {
  const rules = [{ host: String.raw`deb\.test` }, { host: String.raw`api\.test`, method: 'GET' }];
  const { send, connections } = open([
    { kind: 'http', layers: [rules.map((match) => ({ rule: 1, match }))] },
  ]);
  const server = { address: OUTSIDE, port: 80 };
  send({ ...http('GET /a/../b'), host: 'deb.test' } as Request, { server });
  send({ ...http('GET /public'), host: 'API.test:80' } as Request, { server });
  const learned = ['deb.test', 'api.test', 'unused.test'].map((name) => ({
    container: 'client',
    address: OUTSIDE,
    name,
  }));
  const [client] = atOnce(suggestionsFor)(connections.since(0).flatMap(withAllNames(learned)));
  assert.deepEqual(client?.egress, ['api.test:80 GET /public', 'deb.test:80']);
});

test('many names in one folder become a pattern for this folder and method only', () => {
  const files = Array.from({ length: 500 }, (_, at) => `GET /files/f${at}`);
  const { ingress } = suggestedFor([...files, 'GET /health', 'DELETE /files/f1'].map(http));
  assert.deepEqual(ingress, [
    'client:80 GET /files/[^/?]+',
    'client:80 DELETE /files/f1',
    'client:80 GET /health',
  ]);
});

longTest('a large tree of paths gets a limited number of rules, and does not widen other folders', () => {
  const tree = Array.from({ length: 600 }, (_, at) => `GET /tree/${at.toString(4).replace(/\B/g, 'x/')}x`);
  const seen = ['GET /api/me', ...tree].map(http);
  const suggestion = suggestedFor(seen);
  assert.ok(suggestion.ingress.length <= 100);
  expectExact(
    suggestion,
    seen.filter((_, at) => at % 59 === 0),
    [http('GET /api/you'), http('GET /admin')],
  );
});

test('suggested rules can be imported and allow every request that was seen, whatever its text', async () => {
  const segment = fc.oneof(
    fc.constantFrom(
      '',
      'a',
      'b',
      '7',
      'é',
      '%2F',
      ';a',
      'a;b',
      'a%3B',
      'x:80',
      'x'.repeat(300),
      '$'.repeat(30),
    ),
    fc.string({ maxLength: 6 }).map((text) => text.replaceAll(' ', '')),
  );
  const line = fc
    .tuple(
      fc.constantFrom('GET', 'GET', 'GET', 'get', 'M-SEARCH', 'PURGE'),
      fc.array(segment, { maxLength: 15, size: 'max' }),
    )
    .map(([method, segments]) => `${method} /${segments.join('/')}`)
    .filter((text) => pathProblem(text) === undefined && !/[/\\;]\.([/\\;?]|$)/.test(text));
  const check = (lines: string[]): void => expectExact(suggestedFor(lines.map(http)), lines.map(http), []);
  await fc.assert(fc.property(fc.array(line, { minLength: 1, maxLength: 30, size: 'max' }), check), {
    numRuns: sized(4, 20),
  });
});

test('suggests audited requests, but neither denied nor old ones', () => {
  const { send, web, clock } = open();
  send(http('GET /old'));
  const since = clock.now + 1;
  send(http('GET /audited'), { verdict: 'audited' });
  send(http('GET /denied'), { verdict: 'denied' });
  assert.deepEqual(web(since).ingress, ['client:80 GET /audited']);
});

test('suggests requests for both ends, also for a container of another host', () => {
  const { send, all } = open();
  send(http('GET /a'), { client: { address: REMOTE, port: 1 } });
  send(http('GET /b'), { client: { address: OUTSIDE, port: 1 } });
  send(http('GET /c'), { server: { address: OUTSIDE, port: 80 } });
  assert.deepEqual(
    all().map(({ name, ingress, egress }) => [name, ingress, egress]),
    [
      ['client', [], [`${OUTSIDE}:80 GET /c`]],
      ['far', [], ['web:80 GET /a']],
      ['web', ['far:80 GET /a', 'world:80 GET /b'], []],
    ],
  );
});

test('suggests Kafka roles for the topics that were written and read', () => {
  const seen = [
    kafka(18),
    kafka(3, 'in', 'out'),
    kafka(11),
    kafka(2, 'in'),
    kafka(1),
    kafka(1, 'in'),
    kafka(0, 'out'),
  ];
  const suggestion = suggestedFor(seen);
  assert.deepEqual(suggestion.ingress, ['client:80 consume in', 'client:80 produce out']);
  expectExact(suggestion, seen, [kafka(0, 'in'), kafka(1, 'out'), kafka(20, 'in')]);
});

test('a Kafka request outside the roles gets its own rule in the policy file, and the whole port in the label', () => {
  const seen = [kafka(19, 'out'), kafka(0, 'out')];
  const suggestion = suggestedFor(seen);
  assert.deepEqual(suggestion.ingress, ['client:80']);
  assert.deepEqual(imported(suggestion)[0].ingress?.[0]?.toPorts?.[0]?.rules, {
    kafka: [
      { apiKey: 'createtopics', topic: 'out' },
      { role: 'produce', topic: 'out' },
    ],
  });
});

longTest('forgets the requests to the ports that have been silent the longest when the log is full', () => {
  const { send, web } = open();
  const topics = Array.from({ length: 400 }, (_, at) => `t${at}`);
  for (let port = 1; port <= 26; port++) send(kafka(0, ...topics), { server: { address: WEB, port } });
  const ports = new Set(web().ingress.map((item) => item.split(' ')[0]));
  assert.deepEqual([ports.has('client:1'), ports.has('client:26')], [false, true]);
});
