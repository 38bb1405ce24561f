/**
 * A boot after an upgrade loads the host firewall and the block lists from the files that the former version has saved.
 * Never edit the samples.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import test from 'node:test';
import { readChains } from '../../base/kernel/index.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { nft } from '../kernel/firewall-rig.ts';
import { scratchBpffs } from '../kernel/scratch.ts';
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

/** The device has neither an address nor a route yet, so only surroundings.json names it. */
test('weir firewall-table loads the firewall of 0.3.0 with its set, and its block lists on the saved device', (context) => {
  using bpffs = scratchBpffs();
  execFileSync('ip', ['link', 'add', 'eth0', 'type', 'veth', 'peer', 'name', 'far']);
  context.after(() => (chainsAfter('remove'), execFileSync('ip', ['link', 'delete', 'eth0'])));
  const folders = ['--state-dir', join(CHECKOUT, 'test/formats/c8f1c6d2'), '--run-dir', '/nonexistent'];
  assert.equal(
    execFileSync(WEIR, ['firewall-table', 'load', ...folders, '--bpffs', bpffs.path], { encoding: 'utf8' }),
    'host firewall loaded, mode enforce\nblock lists loaded on eth0\n',
  );
  const table = nft('list table inet weir-firewall');
  for (const part of [
    /203\.0\.113\.0\/24/,
    /2001:db8:1::\/48/,
    /saddr @set-admins-ipv4/,
    /\b22\b/,
    /\b443\b/,
  ])
    assert.match(table, part);
});

test('an error of weir firewall-table ends with the command that explains its code', () => {
  const { stderr } = spawnSync(WEIR, ['firewall-table', 'unload'], { encoding: 'utf8' });
  assert.match(stderr, /^weir firewall-table: .+ \[weir help USAGE]\n$/);
});
