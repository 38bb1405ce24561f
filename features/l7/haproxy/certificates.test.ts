import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { test } from 'node:test';
import { SHARED } from '../../../base/process/index.ts';
import { Certificates } from './certificates.ts';
import type { PemFile } from './pem.ts';
import { Runtime } from './runtime.test-support.ts';
import type { InterceptionPlan } from './interception-plan.ts';
import type { TlsSetup } from './tls-setup.ts';

const SETUP: TlsSetup = { lists: 2, certificates: [], origins: [] };
const EMPTY = {
  maps: new Map(),
  slotLists: new Map(),
  certificates: [],
  origins: [],
  spareOrigins: [],
  problems: [],
};

const pem = (name: string): PemFile => ({ name: `${name}.pem`, text: `key ${name}\n` });
/** Each letter is a server name with its own certificate. */
const listOf = (names: string): Map<string, PemFile> =>
  new Map(Array.from(names, (name) => [name, pem(name)]));
const planOf = (...lists: string[]): InterceptionPlan => ({ ...EMPTY, lists: lists.map(listOf) });

function apply(
  runtime: Runtime,
  certificates: Certificates,
  plan: InterceptionPlan,
  setup = SETUP,
): Promise<string[]> {
  certificates.write(runtime, plan, setup);
  return runtime.control(async (control) => {
    await certificates.add(runtime, control);
    await certificates.removeOthers(runtime, control);
  });
}

function pemFiles(runtime: Runtime): Record<string, string> {
  return Object.fromEntries(Object.entries(runtime.files).filter(([name]) => name.endsWith('.pem')));
}

test('the process and the files get the certificates of each list, behind a copy that can stay', async (context) => {
  const runtime = await Runtime.start(context);
  const commands = await apply(runtime, new Certificates(), {
    ...planOf('ab', 'b'),
    slotLists: new Map([[865, listOf('a')]]),
  });
  const texts = { 'first.pem': 'key a\n', 'a.pem': 'key a\n', 'b.pem': 'key b\n' };
  assert.deepEqual([Object.fromEntries(runtime.certificates), pemFiles(runtime)], [texts, texts]);
  assert.deepEqual(Object.fromEntries(runtime.lists), {
    list0: ['first.pem', 'a.pem', 'b.pem'],
    list1: ['first.pem', 'b.pem'],
    slot865: ['first.pem', 'a.pem'],
  });
  assert.equal(commands.filter((command) => command.startsWith('commit')).length, 3, 'each is loaded once');
  const { list1, slot896 } = runtime.files;
  assert.deepEqual(
    [list1, slot896],
    [`${SHARED}/first.pem first.invalid first.invalid.\n${SHARED}/b.pem b b.\n`, ''],
  );
});

test('the key of a name that is gone stays in no file, and comes back with the name', async (context) => {
  const [runtime, certificates] = [await Runtime.start(context), new Certificates()];
  runtime.write('earlier.pem', 'key');
  runtime.write('haproxy.cfg', 'global');
  await apply(runtime, certificates, planOf('ab'));
  await apply(runtime, certificates, planOf('b'));
  assert.deepEqual(pemFiles(runtime), { 'first.pem': 'key b\n', 'b.pem': 'key b\n' });
  assert.deepEqual([...runtime.certificates.keys()], ['first.pem', 'b.pem']);
  await apply(runtime, certificates, planOf());
  assert.deepEqual(
    [pemFiles(runtime), runtime.lists.get('list0'), runtime.files['list0']],
    [{}, ['first.pem'], ''],
  );
  await apply(runtime, certificates, planOf('a'));
  assert.deepEqual(
    [Object.keys(pemFiles(runtime)).length, runtime.lists.get('list0')],
    [2, ['first.pem', 'a.pem']],
  );
  assert.equal(runtime.files['haproxy.cfg'], 'global');
});

test('the files that the configuration names stay without a site, and no others are written', async (context) => {
  const [runtime, certificates] = [await Runtime.start(context), new Certificates()];
  const setup = {
    lists: 1,
    certificates: ['c.pem'],
    origins: [{ name: 'o', authority: 'o.pem', client: 'k.pem' }],
  };
  const origins = [{ name: 'o', authority: pem('o'), client: pem('k') }];
  const spareOrigins = [{ name: 's', authority: pem('spare') }];
  certificates.write(runtime, { ...planOf(), certificates: [pem('c')], origins, spareOrigins }, setup);
  const kept = { 'c.pem': 'key c\n', 'o.pem': 'key o\n', 'k.pem': 'key k\n' };
  assert.deepEqual(pemFiles(runtime), kept);
  await apply(runtime, certificates, planOf(), setup);
  assert.deepEqual(pemFiles(runtime), kept);
});

test('unchanged certificates take neither a command nor a write, until the process is another one', async (context) => {
  const [runtime, certificates] = [await Runtime.start(context), new Certificates()];
  await apply(runtime, certificates, planOf('a'));
  const { mock } = context.mock.method(runtime, 'write');
  assert.deepEqual([await apply(runtime, certificates, planOf('a')), mock.callCount()], [[], 0]);
  runtime.pid++;
  runtime.lists.clear();
  await apply(runtime, certificates, planOf('a'));
  assert.deepEqual(runtime.lists.get('list0'), ['first.pem', 'a.pem']);
  const { files } = runtime;
  for (const name of Object.keys(files)) rmSync(runtime.path(name));
  certificates.forget();
  await apply(runtime, certificates, planOf('a'));
  assert.deepEqual(runtime.files, files);
});

test("a change counts as one of slots' lists only if a known process has all other lists", async (context) => {
  const [runtime, certificates] = [await Runtime.start(context), new Certificates()];
  const changesOnlySlots = async (list: string, ofSlot: string): Promise<boolean> => {
    const plan = { ...planOf(list), slotLists: new Map([[865, listOf(ofSlot)]]) };
    certificates.write(runtime, plan, SETUP);
    const result = certificates.changesOnlySlotLists(runtime);
    await apply(runtime, certificates, plan);
    return result;
  };
  assert.equal(await changesOnlySlots('ab', 'a'), false);
  assert.equal(await changesOnlySlots('ba', 'ab'), true);
  assert.deepEqual(runtime.commands, ['prompt', 'add ssl crt-list slot865']);
  assert.equal(await changesOnlySlots('abc', 'abc'), false);
  runtime.pid++;
  assert.equal(await changesOnlySlots('abc', 'abc'), false);
});

test('a change succeeds after a failed one, and after an agent has left a transaction open', async (context) => {
  const [runtime, certificates] = [await Runtime.start(context), new Certificates()];
  runtime.refused = /^commit ssl cert b/;
  await assert.rejects(apply(runtime, certificates, planOf('ab')), { code: 'PROXY_FAILED' });
  runtime.refused = undefined;
  await apply(runtime, certificates, planOf('ac'));
  assert.deepEqual(
    [runtime.lists.get('list0'), runtime.certificates.get('c.pem')],
    [['first.pem', 'a.pem', 'c.pem'], 'key c\n'],
  );
});

test('a further name writes only its own key to the disk', async (context) => {
  const [runtime, certificates] = [await Runtime.start(context), new Certificates()];
  await apply(runtime, certificates, planOf('a', 'b'));
  const { mock } = context.mock.method(runtime, 'write');
  await apply(runtime, certificates, planOf('ac', 'b'));
  assert.deepEqual(
    mock.calls.map(({ arguments: [name] }) => name).filter((name) => name.endsWith('.pem')),
    ['c.pem'],
  );
});

test('a certificate that is refused without an open transaction aborts none', async (context) => {
  const runtime = await Runtime.start(context);
  runtime.refused = /^set ssl cert/;
  await assert.rejects(apply(runtime, new Certificates(), planOf('a')), { code: 'PROXY_FAILED' });
  assert.doesNotMatch(runtime.commands.join(), /abort/);
});
