import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api, AuditChange } from '../../base/core/index.ts';
import { callWith } from './call.test-support.ts';
import { startHost } from './host.test-support.ts';
import { blockRoutes } from './routes.ts';
import { blockSettings } from './settings.ts';

const [A, B] = ['20.0.0.1', '20.0.0.2'];

test('each change of a list or of the exemptions has a line in the audit log, and a refused one has none', async (context) => {
  const [routes, audited]: [ReturnType<typeof blockRoutes>, AuditChange[]] = [
    blockRoutes((await startHost(context)).lists),
    [],
  ];
  const call = { ...callWith(audited), id: 'a', query: {} };
  const edit = async (body: api.BlockEdit): Promise<unknown> =>
    routes.editBlockList?.({ ...call, body: () => body });
  const upload = async (text: string, query: { name?: string }): Promise<unknown> =>
    routes.importBlockList?.({ ...call, ...callWith(audited, text), query, body: () => Buffer.from(text) });
  await edit({ add: [A] });
  await edit({ delete: [A] });
  for (const body of [{}, { add: [A], delete: [B] }])
    await assert.rejects(edit(body), { code: 'REQUEST_INVALID' });
  await assert.rejects(upload('wrong', {}), /the body, line 1/);
  await upload(B, { name: 'bad.txt' });
  await routes.deleteBlockList?.({ ...call, body: () => undefined });
  await routes.editBlockExemptions?.({ ...call, id: undefined, body: () => ({ add: [B] }) });
  assert.deepEqual(audited, [
    { event: 'block.add', list: 'a', entries: [A], added: 1, removed: 0 },
    { event: 'block.delete', list: 'a', entries: [A], added: 0, removed: 1 },
    { event: 'block.import', list: 'a', file: 'bad.txt', added: 1, removed: 0 },
    { event: 'block.delete', list: 'a', added: 0, removed: 1 },
    { event: 'block.exempt', add: [B] },
  ]);
});

test('an import is refused if the sizes of its files do not fit its body', async (context) => {
  const { host, lists } = await startHost(context);
  for (const files of [['8:a', '7:b'], ['8:a', '9:b'], ['a']]) {
    const call = { ...callWith([], A + B), id: 'a', query: { files }, body: () => Buffer.alloc(0) };
    await assert.rejects(async () => blockRoutes(lists).importBlockList?.(call), { code: 'REQUEST_INVALID' });
  }
  assert.deepEqual(host.inForce, []);
});

test("CrowdSec's URL has nothing but a server and a path, and needs a key", () => {
  const { read } = blockSettings.topics['Block lists']!['crowdsecUrl']!;
  assert.equal(read('https://api.example:8080/crowdsec/'), 'https://api.example:8080/crowdsec');
  for (const url of [
    'api.example',
    'ftp://api.example/',
    'http://a:b@api.example/',
    'http://api.example/?key=1',
  ])
    assert.throws(() => read(url), { code: 'CONFIG_INVALID' }, url);
  const check = (crowdsecUrl?: string, crowdsecKeyFile?: string): void =>
    blockSettings.check?.({ crowdsecUrl, crowdsecKeyFile, xdp: 'off' }, () => '');
  check();
  check('http://api.example', '/key');
  assert.throws(() => check('http://api.example'), /need each other/);
  assert.throws(() => check(undefined, '/key'), /need each other/);
});

test('a file of an import needs a size and a name', async (context) => {
  const call = { ...callWith([], A), id: 'a', query: { files: ['a'] }, body: () => Buffer.alloc(0) };
  const routes = blockRoutes((await startHost(context)).lists);
  await assert.rejects(async () => routes.importBlockList?.(call), /BYTES:NAME/);
});
