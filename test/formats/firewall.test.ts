/** A boot after an upgrade loads the file of the host firewall that the former version has saved. Never edit the sample. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import test from 'node:test';
import { readChains } from '../../base/kernel/index.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { CHECKOUT, WEIR } from '../lab/host.ts';

await enterEmptyNamespace();
const SAMPLE = join(CHECKOUT, 'test/formats/firewall-1');

function chainsAfter(action: string): string[] {
  execFileSync(WEIR, ['firewall-table', action, '--state-dir', SAMPLE, '--run-dir', '/nonexistent']);
  return readChains().flatMap(({ table, name }) => (table.startsWith('weir-firewall') ? name : []));
}

test('weir firewall-table loads the first format of firewall.json, and removes the table', () => {
  assert.ok(chainsAfter('load').includes('from-remote-node'));
  assert.deepEqual(chainsAfter('remove'), []);
});
