import assert from 'node:assert/strict';
import test from 'node:test';
import { type EdgeKey, edgeKey, endText } from './edge-key.ts';
import { Column, noTotals, type Row } from './edge-table.ts';
import { mergeEdges } from './merge-edges.ts';

const [client, server] = ['web', 'db'].map((name) => endText({ kind: 'service', name, project: 'shop' }));

function row(
  side: EdgeKey['side'],
  counts: Partial<Record<keyof typeof Column, number>>,
  verdict: EdgeKey['verdict'] = 'allowed',
): Row {
  const totals = noTotals();
  for (const [name, value] of Object.entries(counts)) totals[Column[name as keyof typeof Column]] = value;
  return [
    edgeKey({ client: client!, server: server!, verdict, side, protocol: 'TCP', port: '80', cause: '' }),
    totals,
  ];
}

/** Each row is from a host of its own. */
const merged = (...rows: Row[]): string[] =>
  mergeEdges(rows.map((each) => ({ rows: [each], patterns: [] }))).map(
    (edge) => `${edge.verdict} ${edge.connections}/${edge.unanswered} ${edge.sentBytes}B ${edge.requests}r`,
  );

test('what two hosts report counts once, beside what one host has seen alone', () => {
  const both = { opened: 10, accepted: 10, sent: 500 };
  assert.deepEqual(merged(row('client', { ...both, requests: 7 }), row('server', both), row('', both)), [
    'allowed 20/0 1000B 7r',
  ]);
});

test('connections to a host that is down are unanswered', () => {
  assert.deepEqual(merged(row('client', { opened: 3, sent: 200 })), ['allowed 0/3 200B 0r']);
});

test("what the server's host denies is only a denial, and what has worked before stays", () => {
  const denial = row('', { drops: 3 }, 'denied');
  assert.deepEqual(merged(row('client', { opened: 3, sent: 200 }), denial), ['denied 0/0 0B 0r']);
  assert.deepEqual(merged(row('client', { opened: 5, accepted: 2 }), denial), [
    'allowed 2/0 0B 0r',
    'denied 0/0 0B 0r',
  ]);
});

test('what one host only audits does not look allowed', () => {
  const counts = { opened: 1, accepted: 1 };
  assert.deepEqual(merged(row('client', counts), row('server', counts, 'audited')), ['audited 1/0 0B 0r']);
  assert.deepEqual(merged(row('client', counts, 'audited'), row('server', counts)), ['audited 1/0 0B 0r']);
});

test('containers with generated names are one client once they have ended', () => {
  const rows = ['busy_burnell', 'zen_kilby3', 'sharp_ptolemy', 'my_job'].map((name): Row => {
    const [key, totals] = row('', { accepted: 1 });
    return [key.replace(client!, endText({ kind: 'container', name })), totals];
  });
  const edges = mergeEdges([{ rows, patterns: [] }], new Set(['sharp_ptolemy']));
  assert.deepEqual(
    edges.map((edge) => `${edge.client.name} ${edge.connections}`),
    ['(unnamed) 2', 'my_job 1', 'sharp_ptolemy 1'],
  );
});
