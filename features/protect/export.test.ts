import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { exportLabels } from './export.ts';
import type { Line, Scope } from './protection.ts';

const WEB = { 'weir:name': 'web' };

function exported(lines: Partial<Line>[], state: Scope['state'] = 'enforced') {
  return exportLabels({
    scopes: [sketchOf<Scope>({ selector: {}, state })],
    lines: lines.map((line) => ({ selector: WEB, direction: 'egress', action: 'allow', entry: '', ...line })),
  });
}

test('only an enforced container with lines of its own gets labels, and only for their directions', () => {
  const lines = [{ entry: 'none' }, { entry: 'a.example:443' }];
  assert.deepEqual(exported(lines), {
    containers: [{ name: 'web', isService: false, labels: { 'weir.egress': 'a.example:443' } }],
    notes: [],
  });
  assert.deepEqual(exported(lines, 'learning').containers, []);
  for (const action of ['ignore', 'extend'] as const)
    assert.deepEqual(exported([{ action, entry: 'a.example:443' }]).containers, []);
});

test('a line that a label cannot have is left out with its reason, and the direction stays closed', () => {
  const { containers, notes } = exported([
    { entry: 'a.example:443', until: '2026-03-01T00:00:00Z' },
    { entry: 'b.example:443', action: 'extend' },
  ]);
  assert.deepEqual(containers[0]!.labels, { 'weir.egress': 'none' });
  assert.deepEqual(notes, [
    'web: the labels lack a.example:443, which is temporary',
    'web: the labels lack b.example:443, which belongs to its own label or imported rule',
  ]);
});

test('a denial beside the internet becomes a label of its own', () => {
  const { containers } = exported([{ entry: 'internet' }, { entry: 'ads.example:443', action: 'deny' }]);
  assert.equal(containers[0]!.labels['weir.egress-deny'], 'ads.example:443');
});

test('a label has the same entries as the list', () => {
  const entries = ['internet:25/tcp', '192.0.2.1/icmp', 'c.example:443 any-name', 'broadcast:5353/udp'];
  const { containers, notes } = exported(entries.map((entry) => ({ entry })));
  assert.deepEqual([containers[0]!.labels, notes], [{ 'weir.egress': entries.join(', ') }, []]);
});

test('a denied client beside a range of ports becomes a note, and no denial of egress', () => {
  const { containers, notes } = exported([
    { direction: 'ingress', entry: 'hidden:80-90/tcp' },
    { direction: 'ingress', entry: 'hidden:81/tcp', action: 'deny' },
  ]);
  assert.deepEqual(containers[0]!.labels, { 'weir.ingress': 'hidden:80-90/tcp' });
  assert.deepEqual(notes, ['web: the labels lack the denial of hidden:81/tcp in its ingress']);
});
