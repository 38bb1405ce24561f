import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TlsFilter } from '../../../policy/index.ts';
import { type RequestRecord, type InterceptedName, type Slot, UNTRUSTED } from '../engine.ts';
import { NOT_HTTP } from '../record-text.ts';
import { parseHandshake } from './handshake-record.ts';
import { SENT_NOTHING } from './records.ts';
import { canTerminate } from './terminating.ts';

const A: InterceptedName = { name: 'a.example', addresses: ['192.0.2.1'], certificate: '' };
const B: InterceptedName = { ...A, name: 'b.example', addresses: ['192.0.2.2'] };
const NO_CERTIFICATE = 'error:0A0000EA:SSL routines::callback failed';
const NO_CIPHER = 'error:0A0000C1:SSL routines::no shared cipher';
const FAILED = 'the TLS handshake with the client failed: no shared cipher';
const NO_SITE = 'the server name has not resolved to this address, or its rule has no usable certificate';
const ONLY_NAMES = 'this address takes only TLS for the names that have resolved to it';

function slotOf(filter: Partial<TlsFilter> = {}, more: Partial<Slot> = {}, names = [A, B]): Slot {
  const egress = { filter: { kind: 'tls' as const, layers: [[]], ...filter }, isAudited: false };
  return {
    number: 865,
    kind: 'tls',
    egress,
    sites: [{ names, headers: [] }],
    intercepted: ['*.opened'],
    ...more,
  };
}

const LINE = {
  slot: '-',
  total: 30,
  handshake: 10,
  state: '-1--',
  name: 'a.example',
  error: 'SSL handshake failure',
  detail: '-',
};

/** With `terminating`, the line comes from the second listener of that slot. */
function parse(fields: Partial<typeof LINE>, terminating?: Slot, since = 0): RequestRecord | undefined {
  const line = [
    'handshake',
    9000,
    ...Object.values({ ...LINE, ...fields }),
    '10.0.0.1',
    4000,
    '192.0.2.1',
    443,
    865,
  ];
  return parseHandshake(line.join('\t'), since, { directionOf: () => 'ingress', find: () => terminating });
}

test('a failed handshake has a record with its name and reason, unless it was reported before', () => {
  assert.deepEqual(parse({ detail: NO_CIPHER }, undefined, 9000), {
    ...{
      time: 8970,
      client: { address: '10.0.0.1', port: 4000 },
      server: { address: '192.0.2.1', port: 443 },
    },
    ...{
      request: { kind: 'tls', serverName: 'a.example' },
      verdict: 'denied',
      direction: 'ingress',
      rule: 0,
      reason: FAILED,
    },
  });
  assert.equal(parse({ detail: 'SSL routines::tlsv1 alert unknown ca' })?.reason, UNTRUSTED);
  assert.deepEqual([parse({}, undefined, 9001), parse({ error: 'Success' })], [undefined, undefined]);
});

test('a client that closes right after the handshake distrusts the certificate, and a spare connection has no record', () => {
  assert.equal(parse({ slot: '513', total: 2009 })?.reason, UNTRUSTED);
  assert.equal(parse({ slot: '513', total: 2010 }), undefined);
  const { request, serverName, status, reason } = parse({ slot: '513', state: '400PR' })!;
  assert.deepEqual([request.kind, serverName, status, reason], ['http', 'a.example', 400, NOT_HTTP]);
});

test('a listener that ends TLS explains a refusal as the first listener of its slot would', () => {
  const named = { layers: [[{ rule: 4, match: 'plain.example', isTlsOnly: true as const }]] };
  const denied = (more = {}) => ({ denied: [{ rule: 7, match: { text: '', name: 'a.example', ...more } }] });
  const [listed, notTls] = [{ passthroughTo: [] }, { detail: 'SSL routines::http request' }];
  const cases: [Partial<typeof LINE>, Slot, rule: number | undefined, reason: string | undefined][] = [
    [{ name: 'a.example.' }, slotOf(), 0, UNTRUSTED],
    [{ detail: NO_CIPHER }, slotOf(), 0, FAILED],
    [{ name: '-', detail: NO_CIPHER }, slotOf(), 0, FAILED],
    [{ name: '-', total: 5000 }, slotOf(), 0, SENT_NOTHING],
    [{ name: '-', total: 4999 }, slotOf(), undefined, undefined],
    [{ name: '-', detail: NO_CERTIFICATE }, slotOf(named), 4, undefined],
    [{ detail: NO_CERTIFICATE }, slotOf(), 0, NO_SITE],
    [{ error: 'Success' }, slotOf(), 0, UNTRUSTED],
    [{ error: 'Success', name: 'b.example' }, slotOf(), 0, NO_SITE],
    [{ name: 'b.example' }, slotOf(), 0, NO_SITE],
    [{ name: 'x.opened' }, slotOf(), 0, NO_SITE],
    [{ name: 'c.example' }, slotOf(named), 4, undefined],
    [{ name: 'c.example' }, slotOf(named, listed), 0, ONLY_NAMES],
    [
      { detail: NO_CERTIFICATE },
      slotOf({ denied: [...denied({ method: 'GET' }).denied, ...denied().denied] }, listed),
      7,
      undefined,
    ],
    [{ detail: NO_CERTIFICATE }, slotOf(denied({ method: 'GET' })), 0, NO_SITE],
    [notTls, slotOf(named), 4, 'the connection does not start with TLS'],
    [notTls, slotOf({ layers: [] }, listed), 0, ONLY_NAMES],
    [notTls, { number: 865, kind: 'tls' }, 0, undefined],
  ];
  for (const [fields, slot, rule, reason] of cases) {
    const record = parse(fields, slot);
    assert.deepEqual([record?.rule, record?.reason], [rule, reason], JSON.stringify(fields));
    assert.equal(record?.direction ?? 'egress', 'egress');
  }
});

test('a slot ends TLS itself only if it lets nothing pass unopened, and each name has one certificate', () => {
  const plain = [{ rule: 1, match: 'c.example' }];
  const able = [
    slotOf(),
    slotOf({ layers: [plain, []] }),
    slotOf({ layers: [plain] }, { passthroughTo: [] }),
    slotOf({}, { number: 896 }),
  ];
  const unable = [
    ...[864, 897].map((number) => slotOf({}, { number })),
    slotOf({}, { egress: { ...slotOf().egress!, isAudited: true } }),
    slotOf({ layers: [plain] }),
    slotOf({ layers: [plain] }, { passthroughTo: ['192.0.2.1'] }),
    ...[[], [A, A], [A, { name: '*.example', certificate: '' }]].map((names) => slotOf({}, {}, names)),
  ];
  assert.deepEqual([able.filter((slot) => !canTerminate(slot)), unable.filter(canTerminate)], [[], []]);
});
