/** Holds the advice of trace, report, page and review against the real policy, with one property for all of them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
// past the index: it does not export the advice
import { findAllowance, LABEL_METHODS } from '../../policy/advice/allowance.ts';
import { operation } from '../../policy/requests/operations.ts';
import { type Attempt, denialOf, passesUnder, PEERS } from './attempts.ts';
import { followAdvice, type Form, FORMS } from './forms.ts';

const PEER_NAMES = Object.keys(PEERS) as Attempt['peer'][];
const DIRECTIONS = ['egress', 'ingress'] as const;
const PROTOCOLS = ['TCP', 'UDP', 'SCTP'] as const;
const METHODS = LABEL_METHODS.filter((method) => method !== 'CONNECT');
const segment = fc.stringMatching(/^[a-z][-a-z0-9.+,*$'(){}|^[\]@:=&]{0,5}$/);
const target = fc
  .tuple(fc.array(segment, { maxLength: 3 }), fc.constantFrom('', '?a=1'))
  .map(([segments, query]) => `/${segments.join('/')}${query}`);
const attempts = fc
  .record({
    direction: fc.constantFrom(...DIRECTIONS),
    peer: fc.constantFrom(...PEER_NAMES),
    port: fc.oneof(fc.constantFrom(80, 443, 5432), fc.integer({ min: 54, max: 65_534 })),
    protocol: fc.constantFrom(...PROTOCOLS),
    request: fc.option(fc.record({ method: fc.constantFrom(...METHODS), path: target }), {
      nil: undefined,
      freq: 2,
    }),
  })
  .map((attempt): Attempt => (attempt.request ? { ...attempt, protocol: 'TCP' } : attempt));

const HTTPS: Attempt = { direction: 'egress', peer: 'site', port: 443, protocol: 'TCP' };
const GET = { method: 'GET', path: '/' };
const EXAMPLES: Attempt[] = [
  ...[80, 443, 8080].flatMap((port) => [undefined, GET].map((request) => ({ ...HTTPS, port, request }))),
  ...DIRECTIONS.flatMap((direction) =>
    (['host', 'address', 'service'] as const).map((peer) => ({ ...HTTPS, direction, peer })),
  ),
  { ...HTTPS, direction: 'ingress', peer: 'container', port: 80, request: GET },
  { ...HTTPS, protocol: 'UDP' },
  { ...HTTPS, isLookup: true },
  { direction: 'ingress', peer: 'container', port: 53, protocol: 'UDP', isLookup: true },
];

/** Returns the attempts that differ in one respect. */
function neighbours(attempt: Attempt): Attempt[] {
  const { request, protocol, port, peer } = attempt;
  const method = request?.method === 'GET' ? 'PUT' : 'GET';
  const requests = request
    ? [
        { ...request, method },
        { ...request, path: `/other${request.path}` },
      ]
    : [];
  return [
    ...PROTOCOLS.filter((each) => each !== protocol).map((each) => ({
      ...attempt,
      protocol: each,
      request: undefined,
    })),
    { ...attempt, port: port + 1 },
    { ...attempt, peer: 'containerName' in PEERS[peer] ? 'address' : 'container' },
    ...requests.map((each) => ({ ...attempt, request: each })),
  ];
}

function wordsForPeer(peer: Attempt['peer']): RegExp {
  if (/host/i.test(peer)) return /every address of the host/;
  return 'containerName' in PEERS[peer] ? /every container and service named/ : /every outside address/;
}

/** Returns the attempts that an advice may allow too, each with the words by which it must name them. */
function relatives(attempt: Attempt): [Attempt, RegExp][] {
  const { direction, peer, request } = attempt;
  const all = PEER_NAMES.filter((each) => each !== peer).map((each): [Attempt, RegExp] => [
    { ...attempt, peer: each },
    wordsForPeer(each),
  ]);
  if ((direction === 'egress' && peer === 'site') || request)
    all.push([{ ...attempt, asks: 'other.test' }, /other sites|any Host/]);
  if (request)
    all.push([
      { ...attempt, request: { ...request, path: request.path.replace(/\?.*|$/, '?b=2') } },
      /any query/,
    ]);
  return all;
}

function checkAdvice(name: string, form: Form, attempt: Attempt): void {
  const { direction, peer, port, protocol } = attempt;
  assert.equal(passesUnder(form.closed(direction))(attempt), false, name);
  const advice = followAdvice(form, attempt);
  // Only QUIC may lack advice, because it would bypass the check of the SNI.
  if (advice === undefined)
    return assert.deepEqual({ direction, peer, port, protocol }, { ...HTTPS, protocol: 'UDP' }, name);
  const [passes, message] = [passesUnder(advice.after), `${name}: ${JSON.stringify(advice)}`];
  assert.ok(passes(attempt), `still denied after ${message}`);
  const unnamed = relatives(attempt).flatMap(([other, words]) => (words.test(advice.text) ? [] : other));
  const others = neighbours(attempt).filter(
    (each) => each.peer !== peer || !advice.text.includes('all ports of this name'),
  );
  const opened = [...others, ...unnamed].filter(passes);
  assert.deepEqual(opened, [], `${JSON.stringify(opened)} passes after ${message}`);
}

test('each form of advice allows the denied flow, and names all else that it opens', async () => {
  const property = fc.property(attempts, (attempt) => {
    for (const [name, form] of Object.entries<Form>(FORMS))
      if (form.covers?.(attempt) !== false) checkAdvice(name, form, attempt);
  });
  const examples = EXAMPLES.map((attempt): [Attempt] => [attempt]);
  await fc.assert(property, { numRuns: examples.length + sized(8, 500), examples });
});

const OPEN = { labels: [], rules: [] };

test('advice for TCP names the protocol, and that for a WebDAV request the method', () => {
  const itemFor = (request?: Attempt['request']): string | undefined =>
    findAllowance(denialOf({ ...HTTPS, peer: 'address', port: 5432, request }, OPEN), 'egress').item;
  assert.equal(itemFor(), '192.0.2.9:5432/tcp');
  assert.equal(itemFor({ method: 'PROPFIND', path: '/dav' }), '192.0.2.9:5432 PROPFIND /dav');
});

test('advice for a container on another network names that network first', () => {
  const flow = denialOf({ ...HTTPS, peer: 'container', port: 80 }, OPEN);
  flow.destination.labels = ['weir:name=db', 'weir:network=far'];
  assert.equal(findAllowance(flow, 'egress').item, 'weir:network=far+weir:name=db:80/tcp');
});

test('advice for a body allows its operations, and no body with one more', async () => {
  const VERBS = { git: ['push', 'delete'], graphql: ['mutation'], mcp: ['tool', 'call'] };
  const name = fc.string({ unit: fc.constantFrom(...Array.from('ab*|,% ü/')), minLength: 1, maxLength: 5 });
  const bodies = fc.constantFrom('git', 'graphql', 'mcp').chain((kind) => {
    const one = fc
      .tuple(fc.constantFrom(...VERBS[kind]), name)
      .map(([verb, text]) => operation(verb, kind === 'git' ? `refs/heads/${text}` : text));
    return fc.record({
      kind: fc.constant(kind),
      operations: fc.array(one, { minLength: 1, maxLength: 3 }),
      other: one,
    });
  });
  const property = fc.property(bodies, target, ({ kind, operations, other }, text) => {
    // The checker reads no other body than that of MCP if the URL has a query.
    const path = kind === 'mcp' ? text : text.replace(/\?.*/, '');
    const attempt = (all: string[]): Attempt => ({
      ...HTTPS,
      request: { method: 'POST', path, body: { kind, operations: all } },
    });
    const { after } = followAdvice(FORMS.report, attempt(operations))!;
    const [passes, label] = [passesUnder(after), after.labels.join()];
    assert.ok(passes(attempt(operations)), label);
    assert.equal(passes(attempt([...operations, other])), operations.includes(other), label);
  });
  await fc.assert(property, { numRuns: sized(25, 3_000) });
});
