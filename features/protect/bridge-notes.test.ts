import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { Site } from './site.test-support.ts';

/** Returns the notes of the plan for a container that has started a day before it began to learn. */
async function notesAfter(connection: string, more: Partial<api.ListedContainer> = {}): Promise<string> {
  const site = new Site(['shop/mq', 'other']);
  site.listed.push({
    ...{ name: 'shop-mq-1', project: 'shop', service: 'mq', bypasses: [] },
    ...{ isOnBridge: true, startedAt: '2026-02-28T00:00:00Z', ports: [{ port: 80, protocol: 'TCP' }] },
    ...more,
  } as api.ListedContainer);
  await site.protect('learn');
  site.expect([connection]);
  return (await site.protect('enforce', { dryRun: true })).notes.join('\n');
}

test('enforcing names a container on a bridge that gets an address and has not restarted', async () => {
  for (const address of ['203.0.113.5', '192.168.1.5', '2001:db8::5'])
    assert.match(await notesAfter(`shop/mq ${address} 7000`), /^shop-mq-1 \(.*5\]?:7000\/tcp\): .*restart/);
  for (const more of [{ startedAt: '2026-03-01T00:00:01.500000001Z' }, { isOnBridge: false }])
    assert.equal(await notesAfter('shop/mq 203.0.113.5 7000', more), '');
  for (const connection of ['shop/mq mq.test 7000', 'other 203.0.113.5 7000'])
    assert.equal(await notesAfter(connection), '');
  assert.equal(
    await notesAfter('shop/mq 203.0.113.5 53'),
    'shop/mq: its entry for port 53 lets it look up any name',
  );
});
