import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { packets, update } from './bodies.test-support.ts';
import { buildRefusal, type Protocol } from './refusal.ts';

function refuse(protocol: Protocol, body: string | Buffer, end = ''): [status: number, body: string] {
  const [start, isGzip] = [Buffer.from(body), Buffer.isBuffer(body)];
  const refusal = buildRefusal({
    protocol,
    lines: ['a "b"'],
    summary: 'no',
    isGzip,
    start,
    end: Buffer.from(end),
  });
  return [refusal.status, refusal.body.toString()];
}

const PLAIN = [403, 'a "b"\n'];

test('a push gets a report without a side band if it asks for none, also in gzip', () => {
  const body = `${packets(`shallow ${'1'.repeat(40)}`, `${update('refs/heads/ä')}\0 report-status-v2`)}PACK`;
  const expected = [200, packets('unpack ok\n', 'ng refs/heads/ä no\n')];
  assert.deepEqual([refuse('git', body), refuse('git', gzipSync(body))], [expected, expected]);
});

test('a long report fits into the packets of the small side band', () => {
  const refs = Array.from({ length: 200 }, (_, at) => update(`refs/heads/${at}`));
  let [, rest] = refuse('git', packets(`${update('refs/heads/a')}\0report-status side-band`, ...refs));
  let report = '';
  for (let length; (length = Number.parseInt(rest.slice(0, 4), 16)) > 0; rest = rest.slice(length)) {
    assert.ok(length <= 1000);
    if (rest[4] === '\x01') report += rest.slice(5, length);
  }
  assert.deepEqual([rest, report.match(/ng refs/g)?.length], ['0000', 201]);
});

test("git's probe gets an empty answer, and a push that expects no report gets 403", () => {
  assert.deepEqual(refuse('git', '0000'), [200, '']);
  for (const body of [
    packets(`${update('refs/heads/a')}\0side-band-64k`),
    'zzzz',
    '',
    Buffer.from('no gzip'),
  ])
    assert.deepEqual(refuse('git', body), PLAIN);
});

test('each request of MCP gets an error with its ID, and other messages get 403', () => {
  const request = (id: unknown) => ({ jsonrpc: '2.0', method: 'a', id });
  const batch = [request('"\n'), request(undefined), { jsonrpc: '2.0', id: 1, result: {} }, null, request(0)];
  const errors = JSON.parse(refuse('mcp', JSON.stringify(batch))[1]) as { id: unknown }[];
  assert.deepEqual(
    errors.map(({ id }) => id),
    ['"\n', 0],
  );
  for (const body of [JSON.stringify(request(undefined)), '{"id":1}', '{', ''])
    assert.deepEqual(refuse('mcp', body), PLAIN);
});

test('the ID of a message that is too large is found at its start or end, but not among its arguments', () => {
  const cut = '"params":{"id":1,"data":"xx';
  assert.match(refuse('mcp', `{"jsonrpc":"2.0","id":"a",${cut}`, 'x"}}')[1], /"id":"a"/);
  assert.match(refuse('mcp', `{${cut}`, 'x"},"jsonrpc":"2.0","id":2}')[1], /"id":2/);
  assert.deepEqual(refuse('mcp', `{${cut}`, 'x","id":2}}'), PLAIN);
});

test('only the first ref and the first message get the long reason, so that a small request causes no large response', () => {
  const long = 'x'.repeat(300);
  const answerTo = (protocol: Protocol, body: string): string => {
    const parts = { start: Buffer.from(body), end: Buffer.alloc(0), isGzip: false };
    return buildRefusal({ protocol, lines: [long], summary: long, ...parts }).body.toString();
  };
  const push = packets(`${update('refs/heads/a')}\0report-status`, update('refs/heads/b'));
  const batch = JSON.stringify([1, 2].map((id) => ({ jsonrpc: '2.0', method: 'a', id })));
  assert.deepEqual(answerTo('git', push).match(/x+/g), [long, long.slice(0, 200)]);
  assert.deepEqual(answerTo('mcp', batch).match(/x+/g), [long]);
});

test('a push without a whole ref, and JSON that is no JSON-RPC, get a plain 403', () => {
  const cut = packets(`${update('refs/heads/a')}\0report-status more`).slice(0, -6);
  for (const body of [cut, packets('other\0report-status')]) assert.deepEqual(refuse('git', body), PLAIN);
  assert.deepEqual(refuse('mcp', '{"method":"a","id":1}'), PLAIN);
});

test('a single request of MCP gets a single error, and only gh gets an error of GraphQL with the status 200', () => {
  assert.match(refuse('mcp', '{"jsonrpc":"2.0","method":"a","id":1}')[1], /^\{"jsonrpc":"2.0","id":1,/);
  const errors = JSON.stringify({ errors: [{ message: 'a "b"' }] });
  assert.deepEqual(
    [refuse('graphql', ''), refuse('gh', '')],
    [
      [403, errors],
      [200, errors],
    ],
  );
});
