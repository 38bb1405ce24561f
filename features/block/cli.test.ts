/** The commands of block lists, with the real routes behind a socket. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type Ran, withCommands } from '../../base/command/fake-agent.test-support.ts';
import { describeError, listenOnSocket } from '../../base/core/index.ts';
import { callWith } from './call.test-support.ts';
import { addBlock } from './cli.ts';
import { blockRoutes } from './routes.ts';
import { type Host, startHost } from './host.test-support.ts';

const { fakeAgent, runWeir } = withCommands(addBlock);

/** Returns a function that runs `weir block import` with files of these contents. */
async function startImports(
  context: TestContext,
): Promise<{ host: Host; load: (...contents: (string | Buffer)[]) => Promise<Ran> }> {
  const [{ host, lists }, folder] = [await startHost(context), temporaryFolder()];
  const socket = join(folder, 'weir.sock');
  const listener = await listenOnSocket((request, response) => {
    const query = { files: new URL(request.url!, 'http://weir').searchParams.getAll('files') };
    const call = { ...callWith([]), request, id: 'cdn', query, body: () => Buffer.alloc(0) };
    Promise.resolve(blockRoutes(lists).importBlockList!(call)).then(
      (result) => response.end(JSON.stringify(result)),
      (error: unknown) => response.writeHead(400).end(JSON.stringify({ message: describeError(error) })),
    );
  }, socket);
  context.after(() => listener.close());
  const load = (...contents: (string | Buffer)[]): Promise<Ran> => {
    const paths = contents.map((_, at) => join(folder, `file${at + 1}`));
    paths.forEach((path, at) => writeFileSync(path, contents[at]!));
    return runWeir(['block', 'import', ...paths, '--list', 'cdn'], { env: { WEIR_SOCK: socket } });
  };
  return { host, load };
}

test('weir block import joins files that have different forms and no last line end', async (context) => {
  const { host, load } = await startImports(context);
  const { out } = await load('20.0.0.0/24', 'name,ip\na,20.0.1.1', Buffer.from('2400:cb00::/32', 'utf16le'));
  assert.equal(out, 'List cdn: 3 entries (3 added, 0 removed)\n');
  assert.deepEqual(host.inForce, ['20.0.0.0/24', '20.0.1.1', '2400:cb00::/32']);
});

test('weir block import changes nothing if one of its files is empty or wrong, and names that one', async (context) => {
  const { host, load } = await startImports(context);
  assert.match((await load('20.0.0.1', '')).err, /file2 has no entries/);
  assert.match((await load('20.0.0.1\n', '20.0.0.2\n<html>')).err, /file2, line 2: /);
  assert.deepEqual(host.inForce, []);
});

test('weir block import refuses standard input twice, and too many files', async () => {
  const refusal = async (paths: string[]): Promise<string> =>
    (await runWeir(['block', 'import', ...paths, '--list', 'a'])).err;
  assert.match(await refusal(['-', '-']), /give - only once/);
  assert.match(await refusal(Array.from({ length: 33 }, String)), /at most 32 files/);
});

test('weir block exempt add prints the warnings about the exemptions', async () => {
  await using agent = await fakeAgent({
    'PATCH /v1/block/exemptions': ['0.0.0.0/0'],
    'GET /v1/block/exemptions/warnings': ['too wide'],
  });
  const { code, err } = await agent.weir('block exempt add 0.0.0.0/0');
  assert.deepEqual([code, err], [0, 'Warning: too wide\n']);
});

test('weir block exempt add warns about a CIDR with host bits', async () => {
  await using agent = await fakeAgent({
    'PATCH /v1/block/exemptions': ['45.0.0.0/8'],
    'GET /v1/block/exemptions/warnings': [],
  });
  assert.match((await agent.weir('block exempt add 45.1.1.1/8')).err, /stands for all of 45.0.0.0\/8/);
});

test('weir block import takes one URL alone, and weir block list shows a failed update', async () => {
  const source = {
    url: 'https://a.example/…',
    everySeconds: 7200,
    updatedAt: '2020-01-01T00:00:00Z',
    error: 'empty',
  };
  await using agent = await fakeAgent({
    'PUT /v1/block/lists/a?everySeconds=7200&url=https%3A%2F%2Fa.example%2Fx': {
      list: 'a',
      entries: 1,
      added: 1,
      removed: 0,
      warnings: [],
    },
    'GET /v1/block/lists': [{ name: 'a', entries: 1, addresses: 1, prefixes: 0, source }],
  });
  assert.match(
    (await agent.weir('block import https://a.example/x --list a --every 2h')).err,
    /keeps this list current/,
  );
  assert.match(
    (await agent.weir('block import f https://a.example/x --list a')).err,
    /either one URL or files/,
  );
  assert.match(
    (await agent.weir('block list')).out,
    /\na: from https:..a.example.… every 2h, last updated .* ago\nWarning: a keeps its last entries: empty\n$/,
  );
});

test('in a cluster, weir block says that it changed only this host, or fails with the silent hosts', async () => {
  const add = async (state: string): Promise<Ran> => {
    const otherHosts = [{ node: 'b', state, messages: ['down'] }];
    const change = { list: 'manual', entries: 1, added: 1, removed: 0, warnings: [], otherHosts };
    await using agent = await fakeAgent({ 'PATCH /v1/block/lists/manual': change });
    return await agent.weir('block add 20.0.0.1');
  };
  const [alone, silent] = [await add('unchanged'), await add('unconfirmed')];
  assert.deepEqual([alone.code, silent.code], [0, 1]);
  assert.match(alone.err, /only this host/);
  assert.match(silent.err, /not confirmed by b \(down\)/);
});
