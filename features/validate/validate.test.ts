import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { folderWith } from '../../base/core/folder.test-support.ts';
import { type Ran, refuse, withCommands } from '../../base/command/fake-agent.test-support.ts';
import { addPolicy } from '../../network/cli.ts';
import { addValidate } from './cli.ts';

const { fakeAgent, runWeir } = withCommands(addPolicy, addValidate);

/** Validates a file without an agent and without Compose. Its folder has the preset `@mine`. */
async function validate(content: string | Buffer, ...flags: string[]): Promise<Ran> {
  const folder = folderWith({ 'c.yaml': content, 'mine.txt': 'a.example:443' });
  const words = ['policy', 'validate', join(folder, 'c.yaml'), '--preset-dir', folder, ...flags];
  const ran = await runWeir(words, { env: { WEIR_SOCK: join(folder, 'none.sock'), PATH: folder } });
  return { ...ran, out: ran.out.replaceAll(`${folder}/`, '') };
}

const service = (label: string): string => `services:\n  web:\n    image: a\n    labels:\n      ${label}\n`;
const RULE = '[{ endpointSelector: {}, ingress: [{}] }]';

test('validate checks rules without an agent, and without permission to use one', async () => {
  assert.equal((await validate(RULE)).out, 'Valid: 1 rule\n');
  assert.match((await validate('- endpointSelector: {}\n  ingres: []')).err, /c\.yaml:2:\d+: .*ingres/);
  assert.equal((await validate(`${service('a: b')}x-weir-polcy: []`)).code, 1);
  assert.equal(
    (await validate(`${service('weir.egress: none')}x-weir-policy: ${RULE}`)).out,
    'Valid: 1 rule\nChecked: 1 label\n',
  );
  for (const [code, exitCode] of [
    ['ROOT_ONLY', 0],
    ['POLICY_INVALID', 1],
  ] as const) {
    await using agent = await fakeAgent({ 'POST /v1/policy/validate': refuse(403, { code, message: 'no' }) });
    assert.equal((await agent.weir('policy validate -', { stdin: RULE })).code, exitCode);
  }
});

for (const label of [
  'weir.egress: db:99999',
  'weir.egress:',
  'weir.egress: [a]',
  "weir.egress: '@npn'",
  '- weir.ingress=a.example:443',
  '- weir.egress: none',
  'weir.egres: ${UNSET}',
  'weir.inpsect: all',
  'weir.egress-deny: a:99999',
  'weir.inspect: yes',
  'weir.no-inspect: a.example',
  'weir.secrets: a b',
  'weir.service: web',
  'weir.publish: 1:2',
  'weir.sources: a',
  'weir.localhost: 0',
  '{ weir.no-inspect: a.example, weir.inspect: all, weir.egress: a.example:443 GET / }',
])
  test(`validate refuses the label ${label} with file and line`, async () => {
    const { code, out } = await validate(service(label));
    assert.match(`${code} ${out}`, /^1 c\.yaml:5: error: service web: .+\nInvalid: 1 error\n$/);
  });

test('validate accepts presets, tags and values that are not strings', async () => {
  for (const label of [
    'weir.egress: db:1, @npm, @mine',
    'weir.only-labels: true',
    'weir.localhost: 80',
    'weir.egress: !reset null',
    'weir.egress: !override none',
    'other: ${UNSET}',
    '- weir.egress=a:80 GET /a$$',
  ])
    assert.match((await validate(service(label))).out, /^Valid: 0 rules\n(Checked: 1 label\n)?$/, label);
});

for (const text of [
  service('- weir.egress=none\n      - weir.egress=db:5432'),
  `${service('weir.egress: none')}    network_mode: host\n`,
  `${service('weir.egress: none')}    network_mode: service:h\n  h: { network_mode: host }\n`,
  'services:\n  web:\n    deploy:\n      labels:\n        weir.egress: none\n',
  'networks:\n  a:\n    driver: weir\n    labels:\n      weir.egress: none\n',
])
  test(`validate refuses a rule that has no effect: ${JSON.stringify(text)}`, async () => {
    assert.match((await validate(text)).out, /^c\.yaml:5: error: .+ has no effect .+\nInvalid: 1 error\n$/);
  });

test('validate warns about what it cannot check, and about rules that hold only in part', async () => {
  for (const text of [
    service('weir.egress: db:${PORT:-1}'),
    service('weir.colour: red'),
    'include: [a.yaml]',
    `${service('weir.egress: none')}    privileged: true\n`,
    'services: { web: { build: { labels: [weir.egress=db] } } }',
    'services: { web: { labels: [weir.publish=1:2] } }',
    'services: { web: { image: a, label_file: a } }',
  ])
    assert.match((await validate(text)).out, /^Valid[^]*c\.yaml:\d: warning: /, text);
});

test('validate finds all mistakes behind anchors and in network options, in files as Windows saves them', async () => {
  const text = `\uFEFFx-weir-labels: &a\n  weir.egress: db:99999\n${service('<<: *a')}networks:\n  a: { driver_opts: { weir.mtu: 1 } }\n`;
  for (const encoding of ['utf8', 'utf16le'] as const) {
    const { out } = await validate(Buffer.from(text.replaceAll('\n', '\r\n'), encoding), '-o', 'json');
    const { valid, findings } = JSON.parse(out) as { valid: boolean; findings: { line: number }[] };
    assert.deepEqual([valid, findings.map(({ line }) => line)], [false, [2, 9]]);
  }
});

test('validate warns about a variable in standard input, which Compose cannot read again', async () => {
  await using agent = await fakeAgent({ 'GET /v1/presets': [] });
  const { out } = await agent.weir('policy validate -', { stdin: service('weir.egress: db:$PORT') });
  assert.match(out, /stdin:5: warning: .*needs a file/);
});

test('validate knows the presets of the agent', async () => {
  await using agent = await fakeAgent({
    'GET /v1/presets': [{ name: 'ours', source: 'user', path: 'ours.txt', items: ['a.example:443'] }],
  });
  assert.equal((await agent.weir('policy validate -', { stdin: service("weir.egress: '@ours'") })).code, 0);
});
