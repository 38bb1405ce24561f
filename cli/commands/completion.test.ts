import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import type { Command } from 'commander';
import { type Answers, refuse, withProgram } from '../../base/command/fake-agent.test-support.ts';
import { installedPath } from '../../base/core/index.ts';
import { pathOf } from '../completion/complete.ts';
import { SOURCES } from '../completion/values.ts';
import { createProgram, run } from '../program.ts';

const { runWeir, fakeAgent } = withProgram(run);

const ANSWERS: Answers = {
  'GET /v1/containers': {
    containers: [
      { name: 'shop-web-1', project: 'shop', service: 'web' },
      { name: 'shop-db-1', project: 'shop', service: 'db' },
      ...['s$(id)', 's`id`', 's t', 's\nt', 's;t', 's*', ''].map((project) => ({ name: 'solo', project })),
    ],
  },
  'GET /v1/review': { entries: [{ id: '3f9c02ab71' }] },
  'GET /v1/presets': [{ name: 'npm' }, { name: 'ours' }],
};

/** Returns the candidates for a line, or `files`. */
async function completions(line: string, answers = ANSWERS): Promise<string[]> {
  await using agent = await fakeAgent(answers);
  const { code, out, err } = await agent.weir('completion words', { stdin: `${line}\n` });
  assert.deepEqual({ code, err }, { code: 0, err: '' });
  const [kind, ...words] = out
    .trimEnd()
    .split('\n')
    .map((each) => each.split('\t')[0] ?? '');
  return kind === 'files' ? [kind] : words;
}

for (const { line, has, lacks } of [
  { line: 'weir ', has: ['status', 'endpoint', 'policy', 'agent', 'cleanup', 'help'], lacks: ['import'] },
  { line: 'weir policy ', has: ['import', 'trace', 'wait'], lacks: ['status'] },
  { line: 'weir policy import --', has: ['--replace-all', '--output', '--host', '--help'], lacks: ['--all'] },
  { line: 'weir -H /run/weir/weir.sock endpoint ', has: ['list', 'get'], lacks: ['policy'] },
  { line: 'weir bpf policy ', has: ['list', 'get'], lacks: ['ct'] },
  { line: 'weir completion ', has: ['bash', 'zsh', 'fish'], lacks: ['words'] },
  { line: 'weir sandbox ', has: ['claude', 'enter'], lacks: ['status'] },
  { line: 'weir help ', has: ['topics', 'firewalls', 'status'], lacks: ['PORT_IN_USE'] },
  { line: 'weir help firewalls#', has: ['firewalls#nftables'], lacks: ['firewalls'] },
])
  test(`completes "${line}"`, async () => {
    const found = await completions(line);
    for (const word of has) assert.ok(found.includes(word), `${word} is missing in ${found.join(' ')}`);
    for (const word of lacks) assert.ok(!found.includes(word), `${word} is offered`);
  });

for (const [line, expected] of Object.entries({
  'A=b weir st': 'status',
  'weir monitor --type drop --f': '--from',
  'weir firewall mode e': 'enforce',
  'weir firewall mode off ': '',
  'weir observe --verdict=D': '--verdict=DROPPED',
  'weir agent --log-f': '--log-format',
  'weir agent --log-format ': 'text json',
  'weir help PORT_IN_U': 'PORT_IN_USE',
  'weir help policy im': 'import',
  'weir cut shop-web-1 shop-d': 'shop-db-1',
  'weir policy trace -s shop/w': 'shop/web',
  'weir policy trace -d container-name:so': 'container-name:solo',
  'weir review --allow ': '3f9c02ab71',
  'weir protect shop/': 'shop/web shop/db',
  "weir run --allow 'a.com:443 GET /' --allow '@": '@npm @ours',
  'weir sandbox claude --allow @o': '@ours',
  'weir allow solo @n': '@npm',
  'weir run --allow @npm,@o': '@npm,@ours',
  'weir policy import ': 'files',
  'weir run --rules ': 'files',
  'weir run -- --al': 'files',
}))
  test(`completes "${line}" to "${expected}"`, async () => {
    assert.equal((await completions(line)).join(' '), expected);
  });

test('offers no name that a shell would interpret', async () => {
  assert.deepEqual(await completions('weir observe --project '), ['shop']);
});

test('without an agent or without rights, offers the built-in presets and no containers, and prints no error', async () => {
  const refused = { 'GET /v1/containers': refuse(403, { code: 'ROOT_ONLY', message: 'no' }) };
  assert.deepEqual(await completions('weir cut ', refused), []);
  assert.deepEqual(await completions('weir -H /nonexistent/weir.sock cut '), []);
  assert.deepEqual(await completions('weir -H /nonexistent/weir.sock preset show np'), ['npm']);
});

test('gives up on an agent that does not respond', async () => {
  assert.deepEqual(await completions('weir cut ', { 'GET /v1/containers': () => undefined }), []);
});

test('each source of values belongs to an option or argument that exists', () => {
  const placesOf = (command: Command): string[] => [
    ...command.options.map(({ long }) => `${pathOf(command)} ${long}`),
    ...command.registeredArguments.map((argument) => `${pathOf(command)} <${argument.name()}>`),
    ...command.commands.flatMap(placesOf),
  ];
  const places = placesOf(createProgram({ io: {} } as never));
  for (const [pattern] of SOURCES)
    assert.ok(
      places.some((place) => pattern.test(place)),
      String(pattern),
    );
});

test("bash's script replaces only the part of a word after =", async () => {
  await using agent = await fakeAgent(ANSWERS);
  const { out: script } = await runWeir(['completion', 'bash']);
  const call = `COMP_LINE='weir observe --project=s --follow' COMP_POINT=24; _weir "$0" s; echo "\${COMPREPLY[@]}"`;
  const env = { PATH: process.env['PATH'], WEIR_SOCK: agent.socket };
  const output = await promisify(execFile)(
    'bash',
    ['--norc', '-c', script + call, installedPath('bin/weir')],
    { env },
  );
  assert.deepEqual({ ...output }, { stdout: 'shop\n', stderr: '' });
});
