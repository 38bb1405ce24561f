import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import {
  adoptedKeys,
  isOwnFile,
  readText,
  withDrivers,
  withOwnRules,
  withRuleLabels,
  writeText,
} from './files.ts';
import { NotEditable, parseContent, valueAt } from './marked-lines.ts';

const SERVICES = 'services:\n  web: { image: nginx } # the shop\n';

/** Files as people write them. Each has the networks `a` and `b`, or leaves them to weir. */
const FILES: Record<string, string> = {
  'no networks': SERVICES,
  'only comments': '# nothing yet\n',
  'empty networks': `networks:\n${SERVICES}`,
  'empty entries': `${SERVICES}networks:\n  a:\n  b: # the back\n`,
  'null and braces': `${SERVICES}networks:\n  a: null\n  b: {}\n`,
  'driver: bridge': `${SERVICES}networks:\n  # the front\n  a:\n    driver: bridge # as always\n  b:\n    driver: "\${DRIVER:-bridge}"\n`,
  'four spaces': `${SERVICES}networks:\n    a:\n        internal: true\n        ipam:\n            driver: default\n`,
  'flow mappings': `${SERVICES}networks: { a: { internal: true }, b: { driver: bridge } }\n`,
  'flow keys without values': `${SERVICES}networks: { a, b: }\n`,
  'an alias': `x-net: &net\n  driver: bridge\n  internal: true\n${SERVICES}networks:\n  a: *net\n  b:\n    <<: *net\n`,
  'an anchor': `${SERVICES}networks:\n  a: &net\n    driver: bridge\n  b: *net\n`,
  'a tag of Compose': `services:\n  web:\n    ports: !override []\nnetworks:\n  a:\n    labels: !reset null\n`,
  'a document marker': `---\n${SERVICES}`,
  JSON: `${JSON.stringify({ services: { web: {} }, networks: { a: { driver: 'bridge' } } }, null, 2)}\n`,
};

const SPELLINGS: Record<string, (text: string) => string> = {
  plain: (text) => text,
  'from Windows': (text) => `\uFEFF${text.replaceAll('\n', '\r\n')}`,
  'without a last newline': (text) => text.trimEnd(),
};

const driverIn = (text: string | undefined, key: string) =>
  valueAt(parseContent(text!), ['networks', key, 'driver']);

for (const [shape, plain] of Object.entries(FILES))
  test(`a file with ${shape} gets the driver, keeps each of its lines, and is restored byte for byte`, () => {
    for (const [spelling, respell] of Object.entries(SPELLINGS)) {
      const text = respell(plain);
      const adopted = withDrivers(text, ['a', 'b'])!;
      assert.deepEqual(
        [driverIn(adopted, 'a'), driverIn(adopted, 'b')],
        ['weir', 'weir'],
        `${spelling}\n${adopted}`,
      );
      for (const line of text.split('\n')) assert.ok(adopted.includes(line.trim()), `${spelling}: ${line}`);
      assert.deepEqual(adoptedKeys(adopted).toSorted(), ['a', 'b']);
      assert.equal(withDrivers(adopted, ['a', 'b']), adopted);
      assert.equal(withDrivers(adopted, []), text, spelling);
    }
  });

test('an undo keeps what the user has added since, also below a key that weir has written', () => {
  const adopted = withDrivers(SERVICES, ['default'])!;
  const edited = `${adopted.replace('nginx', 'caddy')}    internal: true\n  mine: {}\n`;
  assert.equal(
    withDrivers(edited, []),
    `${SERVICES.replace('nginx', 'caddy')}networks:\n  default:\n    internal: true\n  mine: {}\n`,
  );
});

test('an undo refuses to drop what the user has added to a line of weir', () => {
  const adopted = withDrivers(`${SERVICES}networks:\n  a: {}\n`, ['a'])!;
  assert.throws(() => withDrivers(adopted.replace('{ driver', '{ internal: true, driver'), []), NotEditable);
});

test('a file that weir cannot edit exactly is refused', () => {
  const files = [
    'networks: [a]\n',
    'services: {\n',
    `${SERVICES}---\n${SERVICES}`,
    'x-all: &all\n  networks:\n    other: { internal: true }\n<<: *all\n',
    'networks:\n  a: &both\n    name: x\nvolumes:\n  data: *both\n',
  ];
  for (const text of files) assert.throws(() => withDrivers(text, ['a']), NotEditable, text);
});

test("drivers and rules share weir's own file, which goes with the last of them", () => {
  const rules = ['  web:', '    labels:', "      weir.ingress: 'none'"];
  const adopted = withDrivers(undefined, ['default', 'no'], '3.10')!;
  const both = withOwnRules(adopted, rules, '3.10');
  assert.ok(isOwnFile(adopted) && isOwnFile(both) && !isOwnFile(`${both}# mine\n`));
  assert.deepEqual(parseContent(both), {
    version: '3.10',
    services: { web: { labels: { 'weir.ingress': 'none' } } },
    networks: { default: { driver: 'weir' }, no: { driver: 'weir' } },
  });
  assert.equal(withDrivers(withOwnRules(undefined, rules, '3.10'), ['default', 'no']), both);
  assert.equal(withDrivers(both, []), withOwnRules(undefined, rules, '3.10'));
  assert.equal(withDrivers(adopted, []), undefined);
});

test("the override file of release 0.3.0 is still weir's own", () => {
  const header = withOwnRules(undefined, ['  web: {}']).replace('by weir,', 'by weir policy suggest,');
  assert.ok(isOwnFile(header));
});

test("rules go into the labels of a user's file in each of their forms, and replace weir's earlier ones", () => {
  const text = [
    'x-labels: &labels\n  team: a\nservices:',
    '  none:\n    image: x',
    '  mapping:\n    labels:\n      team: b # ours',
    '  list:\n    labels:\n    - team=c',
    '  flow: { labels: [team=d] }',
    '  alias:\n    labels: *labels\n',
  ].join('\n');
  const names = ['none', 'mapping', 'list', 'flow', 'alias'];
  const rules = (value: string) =>
    new Map(names.map((name) => [name, { 'weir.ingress': value, 'weir.egress': 'none' }]));
  const value = "web:80 GET /it's\nweb:81\n";
  const edited = withRuleLabels(withRuleLabels(text, rules('old:80')), rules(value));
  const labels = names.map((name) => valueAt(parseContent(edited), ['services', name, 'labels']));
  const own = { 'weir.ingress': value, 'weir.egress': 'none' };
  const items = [`weir.ingress=${value}`, 'weir.egress=none'];
  assert.deepEqual(labels, [
    own,
    { ...own, team: 'b' },
    [...items, 'team=c'],
    [...items, 'team=d'],
    { ...own, team: 'a' },
  ]);
  assert.equal(withRuleLabels(edited, new Map()), text);
});

test("rules replace neither a user's own ones, nor labels that other services share", () => {
  const rules = new Map([['web', { 'weir.ingress': 'none' }]]);
  const refused = (text: string, reason: RegExp) => assert.throws(() => withRuleLabels(text, rules), reason);
  refused('services:\n  web:\n    labels: [weir.ingress=db]\n', /your own weir\.ingress/);
  refused('services:\n  web:\n    labels: &all\n      a: b\n  db:\n    labels: *all\n', /anchor/);
  refused('x: &all\n  labels: { a: b }\nservices:\n  web:\n    <<: *all\n', /anchor/);
});

test('a written file keeps its mode and the links to it, and one that is not UTF-8 is refused', () => {
  const folder = temporaryFolder();
  const [file, link] = [join(folder, 'real.yaml'), join(folder, 'compose.yaml')];
  fs.writeFileSync(file, 'old', { mode: 0o640 });
  fs.symlinkSync(file, link);
  writeText(link, '\uFEFFnew');
  assert.deepEqual([readText(file), fs.statSync(file).mode & 0o777], ['\uFEFFnew', 0o640]);
  assert.ok(fs.lstatSync(link).isSymbolicLink());
  assert.deepEqual(fs.readdirSync(folder).toSorted(), ['compose.yaml', 'real.yaml']);
  fs.writeFileSync(file, Buffer.from('# caf\xe9', 'latin1'));
  assert.throws(() => readText(link), /not in UTF-8/);
});
