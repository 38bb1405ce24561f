import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import {
  BpfMap,
  isKernelAtLeast,
  MAP_TYPE,
  probeHost,
  requireBpffs,
  requireHost,
} from '../../base/kernel/index.ts';
import { scratchBpffs } from './scratch.ts';

test('detects all features that this kernel version has', () => {
  for (const { name, present, conclusive, since, detail } of probeHost()) {
    assert.equal(conclusive, true, `${name}: ${detail}`);
    // BTF depends on the kernel configuration
    if (isKernelAtLeast(since) && name !== 'btf')
      assert.equal(present, true, `${name}, in Linux since ${since}`);
  }
});

test('caches the detected features', () => {
  const first = probeHost();
  const second = probeHost();
  for (const [index, probe] of first.entries()) assert.equal(second[index], probe);
});

test('accepts a host with all requirements, and uses the mounted bpffs', () => {
  using folder = scratchBpffs();
  const path = `${folder.path}/pinned`;
  const map = BpfMap.create({
    type: MAP_TYPE.array,
    name: 'weir_host',
    keySize: 4,
    valueSize: 4,
    maxEntries: 1,
  });
  map.pin(path);
  map.close();
  requireHost({ bpffs: folder.path });
  requireHost({ bpffs: `${folder.path}/weir` });
  assert.ok(existsSync(path));
});

test('the error for a missing bpffs contains the mount command', () => {
  const refusal = { code: 'BPFFS_MISSING', hint: 'mount -t bpf bpf /proc/weir' };
  assert.throws(() => requireBpffs('/proc/weir'), refusal);
});

test('does not mount a bpffs in a container', () => {
  const refusal = { code: 'BPFFS_MISSING', message: /^the host has no bpffs/, hint: 'mount -t bpf bpf /tmp' };
  assert.throws(() => requireBpffs('/tmp', true), refusal);
});
