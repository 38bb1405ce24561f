import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { ownerOf, RequestsRig, TLS } from '../requests.test-support.ts';
import { ExpectedNames, followListedNames, MAX_EXPECTED } from './expected-names.ts';
import { sourcesOf } from './slot-completer.test-support.ts';

/** Starts with a proxy, and notes the certificates that it is to expect in each update. */
async function started(rig: RequestsRig, listed: string[]): Promise<string[][]> {
  const loaded: string[][] = [];
  rig.datapath.sets.set(1, TLS);
  rig.http.before = () => loaded.push([...rig.http.options!.expected!().values()]);
  await rig.start({ listedNames: () => listed });
  return loaded;
}

test('the proxy gets the certificates of listed names one by one, and loses those that are not listed any more', async (context) => {
  const [rig, listed] = [new RequestsRig(context), ['a', 'b', 'a']];
  const loaded = await started(rig, listed);
  for (let run = 0; run < 3; run++) await rig.supervisor.tick();
  listed.splice(0, 3, 'b');
  await rig.supervisor.tick();
  assert.deepEqual(loaded, [[], ['for a'], ['for a', 'for b'], ['for b']]);
});

test('a container that starts does not wait for its certificates, but wakes the task that prepares them', async (context) => {
  const [rig, listed] = [new RequestsRig(context), [] as string[]];
  const loaded = await started(rig, listed);
  const { wakes } = rig.supervisor;
  listed.push('a');
  rig.datapath.containers.push({ owner: ownerOf(1), addresses: [] });
  await Promise.all(rig.datapath.onActivated.emit());
  assert.deepEqual([loaded, rig.supervisor.wakes - wakes], [[[]], 1]);
});

test('after a change of the authority, the proxy keeps no prepared certificate of the former one', async (context) => {
  const rig = new RequestsRig(context);
  const loaded = await started(rig, ['a']);
  await rig.supervisor.tick();
  rig.sources.authority.certificateFor = async (name) => `new for ${name}`;
  for (const changed of rig.sources.authority.onChanged.emit()) await changed;
  await rig.supervisor.tick();
  assert.deepEqual(loaded, [[], ['for a'], [], ['new for a']]);
});

test('a proxy that has ended starts again without prepared certificates', async (context) => {
  const rig = new RequestsRig(context);
  const loaded = await started(rig, ['a']);
  await rig.supervisor.tick();
  assert.deepEqual(loaded.at(-1), ['for a']);
  await rig.datapath.enforce({});
  await rig.after(60_000);
  await rig.datapath.enforce({ 1: TLS });
  assert.deepEqual(loaded.at(-1), []);
});

test('no certificate is prepared while no proxy runs', async (context) => {
  const rig = new RequestsRig(context);
  const { mock } = context.mock.method(rig.sources.authority, 'certificateFor');
  await rig.start({ listedNames: () => ['a'] });
  await rig.supervisor.tick();
  assert.equal(mock.callCount(), 0);
});

test('only a limited number of names is prepared', async () => {
  const names = new ExpectedNames(sourcesOf({}).authority);
  const listed = Array.from({ length: MAX_EXPECTED + 1 }, (_, at) => `name${at}`);
  while (await names.advance(listed));
  assert.deepEqual([...names.certificates.keys()], listed.slice(0, -1));
});

test('preparing stops while the authority cannot sign', async () => {
  const certificateFor = (): Promise<string> => Promise.reject(new Error('damaged'));
  const names = new ExpectedNames({ ...sourcesOf({}).authority, certificateFor });
  assert.deepEqual([await names.advance(['a']), names.certificates.size], [false, 0]);
});

test('a name that is gone is a change, although the authority cannot sign the next one', async () => {
  const authority = sourcesOf({}).authority;
  const names = new ExpectedNames(authority);
  await names.advance(['a']);
  authority.certificateFor = () => Promise.reject(new Error('damaged'));
  assert.deepEqual([await names.advance(['b']), names.certificates.size], [true, 0]);
});

test('no certificate is prepared while the proxy refuses its rules', async (context) => {
  const [rig, listed] = [new RequestsRig(context), [] as string[]];
  await started(rig, listed);
  rig.http.before = () => assert.fail('no room');
  await rig.datapath.enforce({ 1: TLS, 2: TLS }).catch(() => undefined);
  const { mock } = context.mock.method(rig.sources.authority, 'certificateFor');
  listed.push('a');
  await rig.supervisor.tick().catch(() => undefined);
  assert.equal(mock.callCount(), 0);
});

test('the names of a container are listed once for each policy, and an endpoint without one has none', (context) => {
  const [onApplied, hasNames] = [new Listeners(), context.mock.fn(() => false)];
  const endpoints = [{}, { owner: ownerOf(1) }];
  const listed = followListedNames(
    sketchOf<Parameters<typeof followListedNames>[0]>({
      endpoints: { list: () => endpoints },
      enforcement: { onApplied, hasNames },
    }),
  );
  assert.deepEqual([listed(), listed(), hasNames.mock.callCount()], [[], [], 1]);
});
