import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { readRulesFile } from './rules-file.ts';
import { DB_OUT, enforcedSite, Site, WEB_API, WEB_DB } from './site.test-support.ts';

const FILE = `# The rules of weir protect. After a change, run: weir protect --apply FILE

others:
  state: learning
projects:
  shop:
    state: enforced
    services:
      db:
        ingress:
          - web@shop:5432/tcp
        egress: []
      web:
        ingress: []
        egress:
          - api.example:443/tcp
          - db@shop:5432/tcp
`;

const apply = (site: Site, file: string) => site.protector.change({ action: 'apply', file });
const texts = (rules: { subject: string; entry: string }[]): string[] =>
  rules.map(({ subject, entry }) => `${subject} ${entry}`);

test('the file has the lines of the plan, gives a new server the same rules, and changes nothing a second time', async () => {
  assert.equal((await enforcedSite()).protector.export().file, FILE);
  const site = new Site([]);
  await apply(site, `\uFEFF${FILE.replaceAll('\n', '\r\n')}`);
  const { revision } = site.policy;
  assert.deepEqual(await apply(site, FILE), { revision, scopes: [], added: [], removed: [], notes: [] });
  for (const name of ['shop/web', 'shop/db']) site.run(name);
  site.expect([WEB_DB, WEB_API], [DB_OUT]);
  assert.equal(site.protector.export().file, FILE);
});

test('every kind of subject, state and entry comes back as it was written', async () => {
  const site = new Site([]);
  const file = `{containers: {'123': {state: trial, auto: 1d12h, egress: ['*.a.example:443', deny b.a.example:443]}},
    series: {run--alpine: {state: 'off'}}, services: {lone: {state: enforced, ingress: [world:80]}},
    stacks: {app: {state: enforced, auto: 90061s, services: {app_web: {state: learning}, app_db: {}}}}}`;
  await apply(site, file);
  const again = new Site([]);
  await apply(again, site.protector.export().file);
  assert.equal(again.protector.export().file, site.protector.export().file);
  const states = again.protector
    .get()
    .scopes.map(({ name, state, autoSeconds = 0 }) => `${name} ${state} ${autoSeconds}`);
  assert.deepEqual(states.toSorted(), [
    '123 trial 129600',
    'app enforced 90061',
    'app/app_web learning 0',
    'lone enforced 0',
    'run--alpine off 0',
  ]);
});

test('an edit shows its difference, and leaves other projects and temporary decisions', async () => {
  const site = await enforcedSite(
    [WEB_DB, WEB_API, 'blog/web api.example 443'],
    new Site(['shop/web', 'shop/db', 'blog/web']),
  );
  site.connect(DB_OUT);
  await site.decide('allow', `denied ${DB_OUT}/tcp`, { seconds: 60 });
  const { added, removed } = await apply(site, FILE.replace('api.example', 'pay.example'));
  assert.deepEqual(
    [texts(added), texts(removed)],
    [['shop/web pay.example:443/tcp'], ['shop/web api.example:443/tcp']],
  );
  site.expect([DB_OUT, 'blog/web api.example 443', 'shop/web pay.example 443'], [WEB_API]);
});

test('a service that is taken out of the file loses its entries, and does not learn', async () => {
  const site = await enforcedSite();
  await apply(site, FILE.slice(0, FILE.indexOf('      web:')));
  site.expect([], [WEB_API, WEB_DB]);
});

test('a mistake is refused with its line and the right form', () => {
  for (const [from, to, message] of [
    ['db@shop:5432/tcp', 'db@shop:99999', /rules\.yaml:17:.*not a port.*1 to 65535/],
    ['egress: []', 'egres: []', /:12:.*unknown field.*egress/],
    ['state: enforced', 'state: on', /:7:.*is no state.*trial/],
    ['state: enforced', 'auto: 4d', /needs a state/],
    ['state: learning', 'state: enforced', /can only learn/],
    ['state: learning', 'state: learning\n  auto: soon', /not a length of time/],
    ['      db:', '      d,b:', /name that Docker does not allow/],
    ['- api.example:443/tcp', '- a.example:443, b.example:443', /not one peer/],
  ] as const)
    assert.throws(() => readRulesFile(FILE.replace(from, to), 'rules.yaml'), message);
  assert.deepEqual(readRulesFile('[]', 'f').scopes, []);
  assert.throws(() => readRulesFile('containers: {db: {egress: []}}', 'f'), /has no state/);
});

test('the file of one service has its state, and leaves the rest of its project', async () => {
  const site = await enforcedSite();
  const { file } = site.protector.export(['shop/db']);
  assert.match(file, /db:\n +state: enforced\n +ingress:/);
  assert.deepEqual((await apply(site, file)).removed, []);
});

test('the example of the reference is valid', () => {
  const page = readFileSync(new URL('../../../docs/reference/protect.md', import.meta.url), 'utf8');
  assert.equal(readRulesFile(/^```yaml\n([^]*?)^```/m.exec(page)![1]!, 'f').lines.length, 4);
});
