import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packetKind } from '../flow.ts';
import { type FlowKind, occurrenceAt } from '../occurrence.ts';
import { sampleEvent, sampleNames } from '../sample.test-support.ts';
import { DomainShares } from './domain-shares.ts';

const SAMPLE = packetKind(sampleEvent(), sampleNames);
/** The time of the first count, and one at which a connection is not late for it. */
const [COUNTED, EARLY] = [10_000, 5_000];

/** Returns the flow of a new connection to an outside address that has been resolved for `domain`. */
function flowTo(domain: string, port = 443): FlowKind {
  const destination = { ip: '192.0.2.9', identity: 2, labels: [], port, dnsNames: [domain] };
  return { ...SAMPLE, type: 'policy-verdict', verdict: 'allowed', destination };
}

function setUp() {
  const shares = new DomainShares();
  const open = (domains: Iterable<string>, time = EARLY, port?: number): void => {
    for (const domain of domains) shares.add(flowTo(domain, port), 'allowed', occurrenceAt(time, 4242));
  };
  /** Returns each domain's part of `total`, in a count with `opened` new connections. */
  const divide = (opened: number, total = opened, port?: number): Record<string, number> =>
    Object.fromEntries(
      shares
        .take(flowTo('any', port), 'allowed', opened, COUNTED)
        .map(({ domain, of }) => [domain, of(total)]),
    );
  return { shares, open, divide };
}

test('traffic is divided as the new connections are, and the parts add up to the total', () => {
  const { open, divide } = setUp();
  open('aab');
  assert.deepEqual(divide(3, 100), { a: 67, b: 33 });
  open('c');
  assert.deepEqual(divide(1, 100), { c: 100 });
});

test('traffic without new connections belongs to the domain of the newest one', () => {
  const { open, divide } = setUp();
  assert.deepEqual(divide(0, 100), {});
  open('ab');
  divide(2);
  assert.deepEqual(divide(0, 100), { b: 100 });
});

test('denials, DNS queries and other events are no connections to a domain', () => {
  const { shares, divide } = setUp();
  const [flow, now] = [flowTo('a'), occurrenceAt(EARLY, 4242)];
  shares.add({ ...flow, type: 'drop' }, 'allowed', now);
  shares.add({ ...flow, dnsName: 'a' }, 'allowed', now);
  shares.add({ ...flow, destination: { ...flow.destination, dnsNames: [] } }, 'allowed', now);
  shares.add(flow, 'denied', now);
  assert.deepEqual([divide(0, 100), shares.take(flow, 'denied', 1, COUNTED)], [{}, []]);
});

test('an address that has no name any more gets no domain', () => {
  const { shares, open } = setUp();
  open('a');
  const { dnsNames: _, ...destination } = flowTo('a').destination;
  assert.deepEqual(shares.take({ ...SAMPLE, destination }, 'allowed', 1, COUNTED), []);
});

test('a connection that began after the counters were read waits for the next count', () => {
  const { open, divide } = setUp();
  open('abc', COUNTED);
  assert.deepEqual([divide(2), divide(1)], [{ a: 1, b: 1 }, { c: 1 }]);
});

test('a connection that the count includes does not wait, however new it is', () => {
  const { open, divide } = setUp();
  open('ab', COUNTED);
  assert.deepEqual([divide(2), divide(1)], [{ a: 1, b: 1 }, {}]);
});

test('an old flow that the count lacks does not take the place of a later connection', () => {
  const { open, divide } = setUp();
  open('ab');
  assert.deepEqual(divide(1, 100), { a: 50, b: 50 });
  open('c');
  assert.deepEqual(divide(1, 100), { c: 100 });
});

test('only the last 100 late connections wait for the next count', () => {
  const { open, divide } = setUp();
  open('ab' + 'c'.repeat(100), COUNTED);
  assert.deepEqual([divide(1, 2), divide(100)], [{ a: 1, b: 1 }, { c: 100 }]);
  open('ab' + 'c'.repeat(99), COUNTED);
  assert.deepEqual([divide(1), divide(100)], [{ a: 1 }, { b: 1, c: 99 }]);
});

test('a count has at most 1,000 domains', () => {
  const { open, divide } = setUp();
  open(Array.from({ length: 1_001 }, (_, at) => `host${at}.example`));
  assert.equal(Object.keys(divide(1_001)).length, 1_000);
});

test('the oldest of 4,096 servers is forgotten for a new one', () => {
  const { open, divide } = setUp();
  for (let port = 1; port <= 4_097; port++) open('a', EARLY, port);
  assert.deepEqual([divide(1, 1, 1), divide(1, 1, 2)], [{}, { a: 1 }]);
});
