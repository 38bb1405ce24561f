import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { refuse, withProgram } from '../../base/command/fake-agent.test-support.ts';
import { installedPath } from '../../base/core/index.ts';
import { run } from '../program.ts';

const { runWeir, fakeAgent } = withProgram(run);
const ESCAPE = '\u001b';

async function help(...words: string[]): Promise<string> {
  const { code, out, err } = await runWeir(['help', ...words]);
  assert.deepEqual({ code, err }, { code: 0, err: '' });
  return out;
}

for (const words of [[], ['version'], ['endpoint', 'list']])
  test(`"weir help ${words.join(' ')}" prints the same as --help`, async () => {
    assert.equal(await help(...words), (await runWeir([...words, '--help'])).out);
  });

test('the name of a command and of pages shows the command, and then names the pages', async () => {
  const pages = '\nIn the manual: weir help guides/protect, weir help reference/protect\n';
  assert.equal(await help('protect'), (await runWeir(['protect', '--help'])).out + pages);
  assert.match(await help('guides/protect'), /^.+\n=+\n/);
});

test('the help for a coding agent has the options of its sandbox', async () => {
  assert.match((await runWeir(['sandbox', 'claude', '--help'])).out, /^ +--in-place /m);
  assert.match(await help('sandbox', 'claude'), /^ +--allow /m);
});

test('a command without a page of its name names its pages too', async () => {
  assert.match(await help('service'), /\nIn the manual: weir help ports, weir help services\n$/);
});

test('a name of two pages shows the guide, and names the reference', async () => {
  const guide = await help('guides/host-firewall');
  assert.equal(await help('host-firewall'), `${guide}\nSee also: weir help reference/host-firewall\n`);
});

test('a section ends before the next one, and its path in docs/ finds it too', async () => {
  const section = await help('firewalls#nftables');
  assert.match(section, /^nftables\n-+\n/);
  assert.equal(section.match(/^-+$/gm)?.length, 1);
  assert.equal(await help('docs/guides/firewalls.md#nftables'), section);
});

test('explains an error code, also in brackets, and a drop reason by its name or number', async () => {
  const error = await help('PORT_IN_USE');
  assert.match(error, /^PORT_IN_USE\n-+\n\n\S/);
  assert.equal(await help('[PORT_IN_USE]'), error);
  const reason = await help('POLICY_DENIED');
  assert.match(reason, /^Policy denied \(133\)\n[^]*\(weir help isolation\)/);
  assert.equal(await help('133'), reason);
});

test('the list of topics names a page so that a command does not hide it', async () => {
  const list = await help('topics');
  for (const name of ['firewalls', 'guides/protect', 'reference/host-firewall', 'changelog'])
    assert.match(list, new RegExp(`^  ${name} +\\S`, 'm'));
});

for (const [topic, hint] of [
  ['firewals', /did you mean firewall or firewalls\?/],
  ['PORT_IN_USED', /did you mean PORT_IN_USE\?/],
  ['firewalls#nftable', /no section "nftable" \(did you mean firewalls#nftables\?/],
  ['weir.egress', /did you mean .*labels/],
  ['log-level', /did you mean settings\?/],
  ['weir.yaml', /did you mean settings/],
  ['@npm', /did you mean .*presets/],
  ['../../README', /weir help topics lists the pages/],
] as const)
  test(`weir help ${topic} fails with one line that says what to try`, async () => {
    const { code, out, err } = await runWeir(['help', topic]);
    assert.deepEqual({ code, out, lines: err.split('\n').length }, { code: 2, out: '', lines: 2 });
    assert.match(err, hint);
  });

test('a terminal gets bold headings, unless NO_COLOR is set, and a pipe gets none', async () => {
  const terminalSize = () => ({ columns: 80, rows: 50 });
  const isBold = async (io: object) => (await runWeir(['help', 'BUG'], io)).out.includes(ESCAPE);
  assert.ok(await isBold({ terminalSize }));
  assert.ok(!(await isBold({ terminalSize, env: { NO_COLOR: '1' } })));
  assert.ok(!(await isBold({})));
});

test('a text that is longer than the terminal goes to the pager, or to the output if there is none', async () => {
  const folder = temporaryFolder();
  const file = join(folder, 'paged');
  const shown = async (PAGER: string): Promise<string> =>
    (await runWeir(['help', 'BUG'], { terminalSize: () => ({ columns: 81, rows: 2 }), env: { PAGER } })).out;
  assert.equal(await shown(`(echo $LESSSECURE; /bin/cat) >${file}`), '');
  assert.equal(readFileSync(file, 'utf8'), `1\n${await help('BUG')}`);
  assert.equal(await shown(join(folder, 'missing')), await help('BUG'));
});

test('an error with a code ends with the command that explains it', async () => {
  const error = { code: 'PORT_IN_USE', message: 'port 80 is in use', hint: 'choose another' };
  await using agent = await fakeAgent({ 'GET /v1/endpoints': refuse(409, error) });
  const { err } = await agent.weir('endpoint list');
  assert.equal(err, 'weir: port 80 is in use (choose another) [weir help PORT_IN_USE]\n');
});

test('weir schema prints the schema of each kind of file', async () => {
  const title = async (kind: string) =>
    (JSON.parse((await runWeir(['schema', kind])).out) as { title: string }).title;
  assert.match(await title('policy'), /policy file/);
  assert.match(await title('settings'), /settings/);
  assert.equal((await runWeir(['schema', '../README'])).code, 2);
});

test('the gate refuses a citation that an installed host cannot follow', () => {
  const cwd = temporaryFolder();
  const right = ['weir help firewalls#ufw', 'weir help status', 'weir help BUG'];
  const wrong = ['weir help firewalls#none', 'weir help none', 'docs/install.md'];
  writeFileSync(join(cwd, 'a.ts'), `// see docs/tutorial.md\n${JSON.stringify([...right, ...wrong])}`);
  const check = installedPath('scripts/gate.d/check-citations');
  const { status, stderr } = spawnSync(process.execPath, [check], { cwd, encoding: 'utf8' });
  const named = stderr
    .trim()
    .split('\n')
    .map((line) => wrong.find((each) => line.includes(each)));
  assert.deepEqual({ status, named }, { status: 1, named: wrong });
});
