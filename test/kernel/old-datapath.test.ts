/** The agent refuses the datapath of a release before the previous one, and changes nothing. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'node:test';
import { fileURLToPath } from 'node:url';
import { STORE_REFUSAL_FILE } from '../../base/core/index.ts';
import { BpfObject } from '../../base/kernel/index.ts';
import { hasOldDatapath } from '../../bpf/index.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { Place } from './place.ts';
import { compile, scratchBpffs } from './scratch.ts';

await enterEmptyNamespace();

const OBJECT = compile(`
#define MAP(name) struct { \\
  __uint(type, BPF_MAP_TYPE_ARRAY); __uint(max_entries, 1); __type(key, __u32); __type(value, __u32); \\
} name SEC(".maps")
MAP(weir_config);
MAP(weir_port);
SEC("tc") int pass(struct __sk_buff *skb) { return 0; }
`);

/** Pins these maps, with the policy of this generation in force. Returns their folder. */
function pin(bpffs: string, maps: string[], generation: number): string {
  const folder = join(bpffs, 'weir', 'maps');
  const mapPins = Object.fromEntries(maps.map((name) => [name, join(folder, name)]));
  const object = BpfObject.load(OBJECT, { name: 'old', mapPins });
  object.map('weir_config').update(Buffer.alloc(4), Buffer.of(generation, 0, 0, 0));
  object.close();
  return folder;
}

test('a datapath is old only if it has a policy in force and no map that the previous release has added', () => {
  const isOld = (maps: string[], generation: number): boolean => {
    using bpffs = scratchBpffs();
    pin(bpffs.path, maps, generation);
    return hasOldDatapath(bpffs.path);
  };
  assert.equal(isOld(['weir_config'], 1), true);
  assert.equal(isOld(['weir_config', 'weir_port'], 1), false);
  assert.equal(isOld(['weir_config'], 0), false, 'a first start that was killed');
  assert.equal(isOld([], 1), false, 'after a reboot');
});

test('the agent refuses an old datapath with the code that ends its restarts, and leaves its advice for weir status', async () => {
  await using place = new Place();
  using bpffs = scratchBpffs();
  const folder = pin(bpffs.path, ['weir_config'], 1);
  mkdirSync(dirname(place.api), { recursive: true });
  const { ended } = await place.start({ bpffs: bpffs.path });
  const { code, stderr } = await ended;
  const advice = /older than 0\.5\.0 \(reboot, or install 0\.5\.0 and then this release again/;
  assert.match(stderr, advice);
  assert.match(readFileSync(join(dirname(place.api), STORE_REFUSAL_FILE), 'utf8'), advice);
  const unit = readFileSync(new URL('../../../plugin-config/weir.service', import.meta.url), 'utf8');
  assert.ok(unit.includes(`\nRestartPreventExitStatus=${code}\n`));
  assert.deepEqual(readdirSync(folder), ['weir_config']);
  assert.ok(!existsSync(join(place.folder, 'state')));
});

test("the packages' check before a restart exits with 3 only for an old datapath, and starts no agent", async () => {
  await using place = new Place();
  using bpffs = scratchBpffs();
  const weir = fileURLToPath(new URL('../../../bin/weir', import.meta.url));
  const flags = [`--bpffs=${bpffs.path}`, `--run-dir=${place.folder}`, `--state-dir=${place.folder}/state`];
  const check = (): number | null =>
    spawnSync(
      process.execPath,
      [weir, 'agent', '--check-upgrade', `--plugin-socket=${place.plugin}`, ...flags],
      { timeout: 120_000 },
    ).status;
  assert.equal(check(), 0);
  assert.ok(!existsSync(join(place.folder, 'state')));
  pin(bpffs.path, ['weir_config'], 1);
  assert.equal(check(), 3);
});
