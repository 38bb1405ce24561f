import assert from 'node:assert/strict';
import test from 'node:test';
import { filterContent, filterText } from './filter-text.ts';
import type { Inside, NameClause, RequestFilter, TlsFilter } from './filter.ts';
import { decideRequest } from './match.ts';
import type { Request } from './request.ts';
import {
  interceptedPatterns,
  interceptsMore,
  passesOtherProtocols,
  treatName,
  passthroughFilter,
  NO_SNI,
  otherProtocolRule,
  withoutUnsafeNoSni,
} from './server-name.ts';

const GET = { method: 'GET' };
const tls = (...layers: NameClause[][]): TlsFilter => ({ kind: 'tls', layers });
const plain = (match: string, rule = 1): NameClause => ({ rule, match });
const opening = (match: string, inside: Partial<Inside> = {}): NameClause => ({
  rule: 2,
  match,
  inside: { http: [GET], isResolved: false, hasOrigin: false, ...inside },
});
const DENIED = [
  { rule: 8, match: { text: '', name: 'whole.io' } },
  { rule: 9, match: { text: '', name: 'put.io', method: 'PUT' } },
];
const OF_LABEL = { isResolved: true, isHttps: true, hasOrigin: true } as const;

test('each layer needs a clause for a name, and the verdict names a plain clause of the first one', () => {
  const filter = tls([opening('*.io'), plain('a.io', 3)], [plain('a.io', 4), plain('b.io', 5)]);
  assert.deepEqual(
    ['A.io', 'c.io', 'c.org'].map((name) => treatName(filter, name)),
    [
      { action: 'pass', rule: 3 },
      { action: 'refuse', rule: 4 },
      { action: 'refuse', rule: 2 },
    ],
  );
  assert.deepEqual(treatName(filter, 'b.io'), {
    action: 'open',
    rule: 2,
    filter: { kind: 'http', layers: [[{ rule: 2, match: GET }]] },
    secrets: [],
    ...{ isResolved: false, isHttps: false, hasOrigin: false },
  });
});

test('a plain clause lifts another one unless that inspects, has a certificate or changes a header', () => {
  const changing = { headerMatches: [{ name: 'a' }, { name: 'b', mismatch: 'LOG' as const }] };
  const secret = { name: 's' };
  const insides = [
    { except: [] },
    { terminatingTLS: secret },
    { originatingTLS: secret },
    { http: [GET, changing] },
  ];
  const actionOf = (inside: Partial<Inside>): string =>
    treatName(tls([opening('a.io', inside), plain('*')]), 'a.io').action;
  assert.deepEqual(insides.map(actionOf), ['open', 'open', 'open', 'open']);
  assert.deepEqual(
    [{ http: [{ headerMatches: [{ name: 'a' }] }] }, { except: ['b.io', 'a.io'] }].map(actionOf),
    ['pass', 'pass'],
  );
  const put = { kind: 'http', method: 'PUT', path: '/', host: 'a.io:443', headers: [] } satisfies Request;
  assert.ok(decideRequest(tls([opening('a.io', { except: [] }), plain('*')]), put).isAllowed);
});

test('an opened name has what any of its clauses demands, and the first certificates', () => {
  const [one, two] = [{ name: 'one' }, { name: 'two' }];
  const clauses = [{}, { ...OF_LABEL, terminatingTLS: one }, { terminatingTLS: two, originatingTLS: two }];
  const treatment = treatName(tls(clauses.map((inside) => opening('', inside))), '');
  assert.deepEqual(treatment, { ...treatment, ...OF_LABEL, terminatingTLS: one, originatingTLS: two });
});

test('a secret opens only the names that it has on the port of the filter', () => {
  const namesOf = (secret: string): string[] => (secret === 'one' ? ['a.io', 'b.io:5000'] : ['c.io']);
  const filter = { ...tls(), secrets: ['one', 'two'] };
  assert.deepEqual(treatName(filter, 'a.io', namesOf), {
    action: 'open',
    rule: 0,
    filter: { kind: 'http', layers: [] },
    secrets: ['one'],
    ...OF_LABEL,
  });
  assert.deepEqual(
    [filter, { ...filter, secretPort: 5000 }].map((each) => treatName(each, 'b.io', namesOf).action),
    ['pass', 'open'],
  );
});

test('a denied name is refused, and one with a denied request is opened', () => {
  const filter = { ...tls(), denied: DENIED };
  assert.deepEqual(treatName(filter, 'Whole.io.'), { action: 'refuse', rule: 8 });
  assert.deepEqual(treatName(filter, 'put.io'), {
    action: 'open',
    rule: 0,
    filter: { kind: 'http', layers: [], denied: [DENIED[1]] },
    secrets: [],
    ...OF_LABEL,
  });
  assert.equal(treatName(filter, 'a.io').action, 'pass');
  assert.equal(
    treatName({ ...tls(), denied: [{ rule: 1, match: { text: '', name: '*' } }] }, '').action,
    'pass',
  );
});

test('a connection that is not opened needs a plain clause in each layer that restricts names', () => {
  const filter = tls([opening('a.io'), plain('b.io')], [plain('c.io'), plain('')], [opening('a.io')]);
  assert.deepEqual(passthroughFilter(filter), tls([plain('b.io')], []));
  assert.deepEqual(passthroughFilter({ ...tls(), denied: DENIED }), { ...tls(), denied: DENIED });
});

test('other protocols pass only if each layer has a plain clause that is not for TLS alone', () => {
  const ofFile = { ...plain('a.io'), isTlsOnly: true as const };
  assert.deepEqual(
    [tls([ofFile, plain('b.io')]), tls([plain('b.io')], [ofFile]), tls([opening('a.io')])].map(
      passesOtherProtocols,
    ),
    [true, false, false],
  );
});

test('the patterns that open TLS are those of rules on requests and of denied requests', () => {
  assert.deepEqual(interceptedPatterns({ ...tls([plain('a.io'), opening('*.b.io')]), denied: DENIED }), [
    { pattern: '*.b.io', isResolved: false },
    { pattern: 'put.io', isResolved: true },
  ]);
});

test('a filter opens more only if it opens a name that has passed before', () => {
  const inspecting = (...except: string[]): TlsFilter =>
    tls([opening('*.io', { except }), ...except.map((name) => plain(name))]);
  const pairs: [TlsFilter, TlsFilter][] = [
    [tls([plain('*.io'), plain('a.org')]), tls([opening('a.io')])],
    [inspecting('a.io'), inspecting()],
    [tls([plain('*')]), tls([opening('*.io', { serverNames: ['a.io'] })])],
    [tls([plain('b.io')]), tls([opening('a.io'), plain('b.io')])],
    [inspecting(), inspecting('a.io')],
    [tls([plain('a.io')]), tls([plain('a.io')])],
  ];
  assert.deepEqual(
    pairs.map(([before, after]) => interceptsMore(before, after)),
    [true, true, true, false, false, false],
  );
});

test('a request of another kind than its filter is denied', () => {
  const filters: RequestFilter[] = [
    { kind: 'http', layers: [[{ rule: 1, match: {} }]] },
    { kind: 'kafka', layers: [[{ rule: 1, match: {} }]] },
    tls([plain('*')]),
  ];
  const requests: Request[] = [
    { kind: 'http', method: 'GET', path: '/', host: 'a.io', headers: [] },
    { kind: 'kafka', apiKey: 0, apiVersion: 0, clientID: '', topics: [] },
    { kind: 'tls', serverName: 'a.io' },
  ];
  assert.deepEqual(
    filters.map((filter) =>
      requests.filter((each) => decideRequest(filter, each).isAllowed).map(({ kind }) => kind),
    ),
    [['http'], ['kafka'], ['http', 'tls']],
  );
});

test('the content of a filter has all but the numbers of its rules', () => {
  const [one, renumbered] = [tls([plain('a.io')]), tls([plain('a.io', 5)])];
  assert.equal(filterContent(one), filterContent(renumbered));
  assert.notEqual(filterText(one), filterText(renumbered));
  const others = [
    tls([{ ...plain('a.io'), isTlsOnly: true }]),
    tls([opening('a.io')]),
    { ...one, denied: DENIED },
    { ...one, secrets: ['s'] },
  ];
  assert.equal(new Set([one, ...others].map(filterContent)).size, 5);
});

test('the handshake for an opened name passes, and its requests are decided later', () => {
  const handshake = { kind: 'tls', serverName: 'a.io' } as const;
  assert.deepEqual(decideRequest(tls([opening('a.io')]), handshake), { isAllowed: true, rule: 2 });
});

test('a clause that learns differs from a plain one, and has the bodies read only for its own names', () => {
  const learning: NameClause = { ...plain('*.io'), isLearning: true };
  assert.notEqual(filterContent(tls([learning])), filterContent(tls([plain('*.io')])));
  const treatment = treatName(tls([learning, opening('a.org')]), 'a.org');
  assert.deepEqual(treatment, treatName(tls([opening('a.org')]), 'a.org'));
});

test('a handshake without a name passes only where no rule could be evaded by leaving the name out', () => {
  const keeps = (filter: TlsFilter): boolean => JSON.stringify(withoutUnsafeNoSni(filter)).includes(NO_SNI);
  const nameless = plain(NO_SNI);
  assert.deepEqual(
    [tls([nameless]), tls([nameless, opening('a.io')]), tls([{ ...nameless, isTlsOnly: true }])].map(keeps),
    [true, false, false],
  );
  assert.deepEqual(withoutUnsafeNoSni(tls([nameless, opening('a.io')])), tls([opening('a.io')]));
  assert.deepEqual(
    ['', NO_SNI].map((name) => treatName(tls([nameless]), name).action),
    ['pass', 'refuse'],
  );
});

test('another protocol is refused by the first rule of its layer, or by a denial for its server', () => {
  const denied = [...DENIED, { rule: 10, match: { text: '', name: 'a.io', anyHost: true as const } }];
  assert.deepEqual(
    [tls([opening('a.io')]), tls([]), { ...tls(), denied }, { ...tls(), denied: DENIED }].map(
      otherProtocolRule,
    ),
    [2, 0, 10, undefined],
  );
});

test('learning allows nothing on a name that gets a secret', () => {
  const filter = { ...tls([{ ...plain('*'), isLearning: true }]), secrets: ['key'] };
  assert.deepEqual(
    ['a.io', 'b.io'].map((name) => treatName(filter, name, () => ['a.io']).action),
    ['refuse', 'pass'],
  );
});

test('the text of a filter is computed once', (context) => {
  const filter = tls([plain('a.io')]);
  const text = filterText(filter);
  const stringify = context.mock.method(JSON, 'stringify').mock;
  assert.deepEqual([filterText(filter), stringify.callCount()], [text, 0]);
});

test('a clause that learns has the bodies read for a name that another clause opens', () => {
  const filter = tls([{ ...plain('*.io'), isLearning: true }, opening('a.io', { except: [] })]);
  const treatment = treatName(filter, 'a.io');
  assert.equal(treatment.action === 'open' && treatment.filter.isLearning, true);
});
