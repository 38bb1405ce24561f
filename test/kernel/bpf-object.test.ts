import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import {
  BpfMap,
  BpfObject,
  openPinnedProgram,
  pinObject,
  programId,
  testRun,
  unpin,
  VerifierError,
} from '../../base/kernel/index.ts';
import { needsLinux } from '../support/needs.ts';
import { compile, scratchBpffs } from './scratch.ts';

/** Requires a kernel that accepts ingress_ifindex in a test run. */
const INGRESS = needsLinux('5.15', 'ingress_ifindex of a test run');

const COUNTER = compile(`
struct {
  __uint(type, BPF_MAP_TYPE_HASH);
  __uint(max_entries, 16);
  __type(key, __u32);
  __type(value, __u64);
} weir_seen SEC(".maps");

SEC("tc") int count(struct __sk_buff *skb) {
  __u32 key = skb->mark;
  __u64 *seen = bpf_map_lookup_elem(&weir_seen, &key), one = 1;
  if (seen) __sync_fetch_and_add(seen, 1);
  else bpf_map_update_elem(&weir_seen, &key, &one, 0);
  skb->mark += 1;
  return 3;
}
SEC("tc") int shrink(struct __sk_buff *skb) {
  bpf_skb_change_tail(skb, 32, 0);
  return skb->ifindex == 1 ? 7 : 8;
}
char _license[] SEC("license") = "GPL";
`);

const REFUSED = compile(`
SEC("tc") int fine(struct __sk_buff *skb) { return 0; }
SEC("tc") int careless(struct __sk_buff *skb) { return *(__u8 *)(long)skb->data; }
char _license[] SEC("license") = "GPL";
`);

const key = (value: number): Buffer => Buffer.from(Uint32Array.of(value).buffer);

const frame = Buffer.alloc(60, 0x5a);

test('a test run passes packet and context to the program and returns the mark', () => {
  const object = BpfObject.load(COUNTER, { name: 'counter' });
  const result = testRun(object.program('count'), { data: frame, context: { mark: 41 } });
  assert.equal(result.retval, 3);
  assert.equal(result.mark, 42);
  assert.deepEqual(result.data, frame);
  assert.equal(object.map('weir_seen').lookup(key(41))?.readBigUInt64LE(), 1n);
  object.close();
});

test('a test run returns the changed packet and passes the interface', INGRESS, () => {
  const object = BpfObject.load(COUNTER, { name: 'counter' });
  const inside = testRun(object.program('shrink'), {
    data: frame,
    context: { ifindex: 1, ingressIfindex: 1 },
  });
  assert.equal(inside.retval, 7);
  assert.equal(inside.data.length, 32);
  object.close();
});

test('a repeated test run returns the duration', () => {
  const object = BpfObject.load(COUNTER, { name: 'counter' });
  const { durationNs, mark } = testRun(object.program('count'), { data: frame, repeat: 10 });
  assert.ok(durationNs > 0);
  assert.equal(mark, 10);
  assert.equal([...object.map('weir_seen').keys()].length, 10);
  object.close();
});

test('a test run refuses an invalid packet and an unknown interface', () => {
  const object = BpfObject.load(COUNTER, { name: 'counter' });
  const program = object.program('count');
  assert.throws(() => testRun(program, { data: Buffer.alloc(5) }), {
    errno: 'EINVAL',
    message: /5 byte frame/,
  });
  assert.throws(() => testRun(program, { data: frame, context: { ifindex: 999999 } }), { errno: 'ENODEV' });
  object.close();
});

test('a pinned map is created once and reused by later loads', () => {
  using folder = scratchBpffs();
  const mapPins = { weir_seen: `${folder.path}/weir/seen` };
  const first = BpfObject.load(COUNTER, { name: 'first', mapPins });
  testRun(first.program('count'), { data: frame, context: { mark: 5 } });
  first.close();
  const second = BpfObject.load(COUNTER, { name: 'second', mapPins });
  testRun(second.program('count'), { data: frame, context: { mark: 5 } });
  assert.equal(second.map('weir_seen').lookup(key(5))?.readBigUInt64LE(), 2n);
  second.close();
});

test('pinned programs are used again if their code and their maps are the same', () => {
  using folder = scratchBpffs();
  const programPins = `${folder.path}/programs`;
  const seen = `${folder.path}/seen`;
  const idAfter = (code: Buffer): number => {
    const object = BpfObject.load(code, { name: 'again', mapPins: { weir_seen: seen }, programPins });
    testRun(object.program('count'), { data: frame, context: { mark: 5 } });
    const info = readFileSync(`/proc/self/fdinfo/${object.program('count')}`, 'utf8');
    const count = object.map('weir_seen').lookup(key(5))?.readBigUInt64LE();
    object.close();
    counts.push(count);
    return Number(/prog_id:\s*(\d+)/.exec(info)?.[1]);
  };
  const counts: (bigint | undefined)[] = [];
  const first = idAfter(COUNTER);
  assert.equal(idAfter(COUNTER), first);
  unpin(seen);
  const withNewMap = idAfter(COUNTER);
  assert.notEqual(withNewMap, first);
  assert.deepEqual(counts, [1n, 2n, 1n]);
  const changed = Buffer.concat([COUNTER, Buffer.alloc(1)]);
  assert.notEqual(idAfter(changed), withNewMap);
  assert.equal(readdirSync(programPins).length, 1, 'former programs are unloaded');
});

test('pinned programs are used again only with the same shared map', () => {
  using folder = scratchBpffs();
  const owners = [1, 2].map(() => BpfObject.load(COUNTER, { name: 'owner' }));
  const idWith = (owner: number, name: string): number => {
    const sharedMaps = { weir_seen: owners[owner]!.map('weir_seen') };
    const object = BpfObject.load(COUNTER, { name, sharedMaps, programPins: `${folder.path}/programs` });
    testRun(object.program('count'), { data: frame, context: { mark: 5 } });
    const id = programId(object.program('count'));
    object.close();
    return id;
  };
  const first = idWith(0, 'first');
  assert.equal(idWith(0, 'again'), first);
  assert.notEqual(idWith(1, 'other'), first);
  assert.deepEqual(
    owners.map((owner) => owner.map('weir_seen').lookup(key(5))?.readBigUInt64LE()),
    [2n, 1n],
  );
  for (const owner of owners) owner.close();
});

test('pinned programs do not hide that their map has another size', () => {
  using folder = scratchBpffs();
  const options = {
    name: 'sized',
    mapPins: { weir_seen: `${folder.path}/seen` },
    programPins: `${folder.path}/programs`,
  };
  BpfObject.load(COUNTER, options).close();
  assert.throws(() => BpfObject.load(COUNTER, { ...options, maxEntries: { weir_seen: 32 } }), {
    code: 'MAP_INCOMPATIBLE',
  });
});

test('a deferred program comes from the file that was loaded, also after that is deleted', () => {
  using folder = scratchBpffs();
  const file = join(tmpdir(), `weir-deferred-${process.pid}.o`);
  writeFileSync(file, COUNTER);
  const options = { name: 'late', programPins: `${folder.path}/programs`, deferred: ['count'] };
  const object = BpfObject.load(pathToFileURL(file), options);
  rmSync(file);
  testRun(object.program('count'), { data: frame, context: { mark: 5 } });
  assert.equal(object.map('weir_seen').lookup(key(5))?.readBigUInt64LE(), 1n);
  object.close();
});

test('a deferred program is loaded at its first use, with the maps of the earlier process', () => {
  using folder = scratchBpffs();
  const programPins = `${folder.path}/programs`;
  const pinned = (): string[] => readdirSync(`${programPins}/${readdirSync(programPins)[0]}`).toSorted();
  const load = (): BpfObject => BpfObject.load(COUNTER, { name: 'late', programPins, deferred: ['count'] });
  const first = load();
  first.map('weir_seen').update(key(5), Buffer.from([7, 0, 0, 0, 0, 0, 0, 0]));
  first.close();
  assert.deepEqual(pinned(), ['shrink', 'weir_seen']);
  for (const expected of [8n, 9n]) {
    const object = load();
    testRun(object.program('count'), { data: frame, context: { mark: 5 } });
    assert.equal(object.map('weir_seen').lookup(key(5))?.readBigUInt64LE(), expected);
    object.close();
    assert.deepEqual(pinned(), ['count', 'shrink', 'weir_seen']);
  }
});

test("the verifier's error for a deferred program is thrown at its first use", () => {
  using folder = scratchBpffs();
  const object = BpfObject.load(REFUSED, {
    name: 'late',
    programPins: `${folder.path}/programs`,
    deferred: ['careless'],
  });
  assert.throws(() => object.program('careless'), VerifierError);
  assert.equal(testRun(object.program('fine'), { data: frame }).retval, 0);
  object.close();
});

test('the error for a pinned map of another size contains both sizes, and the map is unchanged', () => {
  using folder = scratchBpffs();
  const path = `${folder.path}/seen`;
  const load = (size: number): BpfObject =>
    BpfObject.load(COUNTER, {
      name: 'counter',
      mapPins: { weir_seen: path },
      maxEntries: { weir_seen: size },
    });
  const first = load(32);
  assert.equal(first.map('weir_seen').maxEntries, 32);
  first.map('weir_seen').update(key(1), Buffer.alloc(8));
  first.close();
  assert.throws(() => load(64), { code: 'MAP_INCOMPATIBLE', message: /weir_seen.*maxEntries 64, pinned 32/ });
  const kept = BpfMap.openPinned(path);
  assert.equal([...(kept?.keys() ?? [])].length, 1);
  kept?.close();
});

test('the error for a rejected program contains its name and the verifier’s reason', () => {
  assert.throws(
    () => BpfObject.load(REFUSED, { name: 'refused' }),
    (error: unknown) => {
      assert.ok(error instanceof VerifierError);
      assert.match(error.message, /^load program careless: EACCES \(.*invalid access to packet/);
      assert.match(error.log, /processed \d+ insns/);
      return true;
    },
  );
});

test('throws for an invalid object and for unknown names', () => {
  assert.throws(
    () => BpfObject.load(Buffer.from('no ELF'), { name: 'nonsense' }),
    /open BPF object nonsense/,
  );
  const object = BpfObject.load(COUNTER, { name: 'counter' });
  assert.throws(() => object.map('nothing'), { code: 'BUG', message: /no map nothing/ });
  assert.throws(() => object.program('nothing'), { code: 'BUG', message: /no program nothing/ });
  object.close();
  const wrong = { name: 'counter', maxEntries: { nothing: 1 } };
  assert.throws(() => BpfObject.load(COUNTER, wrong), { code: 'BUG', message: /no map nothing/ });
});

test('a pinned program still works after its object is closed', () => {
  using folder = scratchBpffs();
  const path = `${folder.path}/program`;
  const object = BpfObject.load(COUNTER, { name: 'counter' });
  pinObject(object.program('count'), path);
  object.close();
  const program = openPinnedProgram(path);
  assert.ok(program !== undefined);
  assert.equal(testRun(program, { data: frame }).retval, 3);
  assert.equal(openPinnedProgram(`${path}_other`), undefined);
});
