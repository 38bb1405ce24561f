import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { withCommands } from '../../../base/command/fake-agent.test-support.ts';
import { addPolicy } from '../../../network/cli.ts';
import { addSuggest } from './suggest.ts';

const { fakeAgent } = withCommands(addPolicy, addSuggest);

const ANSWERS = {
  'GET /v1/policy/suggestions?seconds=3600&project=shop': [
    { name: 'no', isService: true, ingress: ['web@shop:80 GET /a$'], egress: ['db:5432', 'log:514/udp'] },
    { name: 'gone', isService: true, ingress: [], egress: [] },
  ],
  'GET /v1/policy/suggestions?seconds=604800': [],
  'GET /v1/policy/suggestions/coverage': [
    { node: 'a', seconds: 7_500, reason: 'started' },
    { node: 'b', seconds: 604_800, reason: 'evicted' },
  ],
};

test('suggest says which time the observations cover', async () => {
  await using agent = await fakeAgent(ANSWERS);
  const { out, err } = await agent.weir('policy suggest --since 7d --policy');
  assert.equal(out, '[]\n');
  assert.equal(
    err,
    'weir: the observations of host b cover the last 7d\n' +
      'weir: the observations of host a cover only the last 2h 5m of 7d: the history begins then\n',
  );
});

test('suggest writes an override file, and replaces only one that it has written', async (t) => {
  await using agent = await fakeAgent(ANSWERS);
  const folder = mkdtempSync(join(tmpdir(), 'weir-override-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const [file, target] = [join(folder, 'compose.yaml'), join(folder, 'compose.override.yaml')];
  writeFileSync(file, 'name: shop\nversion: 3.10\nservices: { no: {}, idle: {} }');
  const line = `policy suggest --override --compose-file ${file}`;
  assert.match((await agent.weir(line)).err, /not seen: idle\n.*not in the Compose file: gone\n$/);
  assert.equal((await agent.weir(line)).code, 0);
  assert.deepEqual(readFileSync(target, 'utf8').split('\n').slice(1), [
    "version: '3.10'",
    'services:',
    "  'no':",
    '    labels:',
    '      weir.ingress: |',
    '        web@shop:80 GET /a$$',
    "      weir.egress: 'db:5432/tcp, log:514/udp'",
    '',
  ]);
  appendFileSync(target, '# mine\n');
  assert.match((await agent.weir(line)).err, /compose\.override\.yaml is your own file/);
  assert.match(readFileSync(target, 'utf8'), /# mine/);
  rmSync(target);
  writeFileSync(join(folder, 'docker-compose.override.yml'), '');
  assert.match((await agent.weir(line)).err, /docker-compose\.override\.yml is your own file/);
  const other = await agent.weir(`policy suggest --override ${folder}/weir.yaml --compose-file ${file}`);
  assert.match(other.out, /-f \S+compose\.yaml -f \S+override\.yml -f \S+weir\.yaml up -d/);
});
