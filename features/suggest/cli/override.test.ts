import assert from 'node:assert/strict';
import { appendFileSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { withCommands } from '../../../base/command/fake-agent.test-support.ts';
import type { api } from '../../../base/core/index.ts';
import { addPolicy } from '../../../network/cli.ts';
import { addSuggest } from './suggest.ts';

const { fakeAgent, runWeir } = withCommands(addPolicy, addSuggest);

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

test('suggest writes an override file, and changes only one that it has written', async () => {
  await using agent = await fakeAgent(ANSWERS);
  const folder = temporaryFolder();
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
  assert.match((await agent.weir(line)).out, /^Nothing to add/);
  assert.match(readFileSync(target, 'utf8'), /# mine/);
  rmSync(target);
  writeFileSync(join(folder, 'docker-compose.override.yml'), '');
  assert.match((await agent.weir(line)).err, /docker-compose\.override\.yml is your own file/);
  const other = await agent.weir(`policy suggest --override ${folder}/weir.yaml --compose-file ${file}`);
  assert.match(other.out, /-f \S+compose\.yaml -f \S+override\.yml -f \S+weir\.yaml up -d/);
});

/** A project, and an agent that keeps the record of its rules. `run` gets the egress of each service that was seen. */
async function shop(t: TestContext) {
  const folder = temporaryFolder();
  const adoption = { dockerSocket: join(folder, 'none.sock'), rules: [] as api.WrittenRules[] };
  const answers: Record<string, unknown> = {
    ...ANSWERS,
    'GET /v1/adoption': adoption,
    'PATCH /v1/adoption': {},
  };
  const agent = await fakeAgent(answers);
  t.after(() => agent[Symbol.asyncDispose]());
  const [file, target] = [join(folder, 'compose.yaml'), join(folder, 'compose.override.yaml')];
  writeFileSync(file, 'name: shop\nservices:\n  web:\n    image: a\n  backup:\n    image: a\n');
  const recorded = (): api.WrittenRules => (agent.requests.at(-1)!.body as api.AdoptionChange).rules!;
  const run = async (seen: Record<string, string[]>) => {
    answers['GET /v1/policy/suggestions?seconds=3600&project=shop'] = Object.entries(seen).map(
      ([name, egress]) => ({ name, isService: true, ingress: [], egress }),
    );
    // This PATH has no Compose, which takes a second to start.
    const env = { WEIR_SOCK: agent.socket, PATH: folder };
    const ran = await runWeir(['policy', 'suggest', '--override', '--compose-file', file], { env });
    if (ran.code === 0) adoption.rules = [recorded()];
    return ran;
  };
  const read = (path = target): string => readFileSync(path, 'utf8');
  return { agent, file, target, run, read, recorded };
}

test('a second override keeps idle items and services, drops a removed service, and shows the difference', async (t) => {
  const { file, run, read } = await shop(t);
  assert.match((await run({ web: ['db:5432'], backup: ['s3.example:443'] })).out, /^Wrote/);
  assert.match((await run({ web: ['cache:6379'] })).out, /^\+ web: weir.egress: cache:6379\/tcp\nWrote/);
  assert.match(read(), /'db:5432\/tcp, cache:6379\/tcp'[^]*s3\.example:443/);
  writeFileSync(file, 'name: shop\ninclude: [other.yaml]\nservices: { web: {} }');
  assert.match((await run({})).out, /^Nothing to add/);
  writeFileSync(file, 'name: shop\nservices: { web: {} }');
  assert.match((await run({})).out, /^- backup: /);
  assert.doesNotMatch(read(), /backup/);
});

for (const end of ['\n', '\r\n'])
  test(`an edited override keeps its comments, variables and limits, with the line end ${JSON.stringify(end)}`, async (t) => {
    const { target, run, read, recorded } = await shop(t);
    await run({ web: ['api:80 GET /a$'], backup: [] });
    const edited = `\uFEFF${read().replace('        api', '        # why\n        ${DB}:1\n        api')}    restart: always # mine\n`;
    writeFileSync(target, edited.replaceAll('\n', end));
    await run({ web: ['api:80', 'api:80 GET /a$', 'log:514/udp'], backup: ['db:1'] });
    const want = edited
      .replace('  backup', '        log:514/udp\n  backup')
      .replace("egress: 'none'", "egress: 'db:1/tcp'");
    assert.equal(read(), want.replaceAll('\n', end));
    assert.deepEqual(
      recorded().services.map(({ digest }) => digest.length),
      [0, 64],
    );
  });

test('an override extends a label in a list, and refuses one that another service shares', async (t) => {
  const { target, run, read } = await shop(t);
  await run({ web: [] });
  const head = `${read().split('\n')[0]}\nservices:\n  web:\n    labels:\n`;
  writeFileSync(target, `${head}      - weir.egress=db:1 # mine\n`);
  await run({ web: ['db:1', 'db:2'] });
  assert.match(read(), /- 'weir.egress=db:1, db:2\/tcp' # mine/);
  const shared = `${head}      weir.egress: &a db:1\n  backup:\n    labels: { weir.egress: *a }\n`;
  writeFileSync(target, shared);
  assert.match((await run({ web: ['db:2'] })).err, /through an anchor/);
  assert.equal(read(), shared);
});

test("in a user's file, an override extends the marked labels and leaves the others", async (t) => {
  const { file, run, read } = await shop(t);
  appendFileSync(
    file,
    '    labels:\n      weir.egress: db:1\nnetworks:\n  default:\n    driver: weir # weir adopt\n',
  );
  assert.match(
    (await run({ web: ['db:1'], backup: ['db:2'] })).err,
    /do not list: backup: weir.egress: db:2/,
  );
  await run({ web: ['db:3'] });
  assert.match(
    read(file),
    /'db:1\/tcp, db:3\/tcp' # weir policy suggest[^]*weir.ingress[^]*weir.egress: db:1\n/,
  );
});

test('an override that has vanished is written again without new traffic, and can be forgotten', async (t) => {
  const { agent, file, target, run, read, recorded } = await shop(t);
  appendFileSync(file, '    labels: { weir.egress: world }\n');
  await run({ web: ['api:80 GET /a$'], backup: ['db:1'] });
  const text = read();
  rmSync(target);
  await run({});
  assert.equal(read(), text);
  assert.equal((await agent.weir('policy suggest --forget')).code, 2);
  assert.match((await agent.weir('policy suggest --forget --project shop')).out, /^Forgot/);
  assert.deepEqual(recorded().services, []);
});

test('a second run writes to the file of the first, although the project does not name it yet', async (t) => {
  const { target, run, read, recorded } = await shop(t);
  await run({ web: ['db:1'] });
  const unread = target.replace('override.yaml', 'weir.yaml');
  renameSync(target, unread);
  for (const service of recorded().services) service.path = unread;
  await run({ web: ['db:2'] });
  assert.match(read(unread), /db:1\/tcp, db:2\/tcp/);
});
