import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { Container } from '../resolve/container.test-support.ts';
import type { Rule } from '../rule.ts';
import { checkPolicyLabels, DeclaredRules, imageRuleLabels } from './declared-rules.ts';
import { type PresetFile, Presets } from './presets.ts';

type Texts = Record<string, string>;

const BUILT_IN: Texts = { npm: '# Packages\nnpm.example:443 GET|HEAD\n', api: 'api.example:443' };

function presetsOf(own: Texts = {}): Presets {
  const files = (texts: Texts): PresetFile[] =>
    Object.entries(texts).map(([name, text]) => ({ name, path: `${name}.txt`, text }));
  return new Presets(files(BUILT_IN), files(own));
}

function rulesFor(presets: Presets): DeclaredRules {
  return new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}), presets });
}

function egressOf(text: string, own?: Texts): Rule['egress'] {
  const [rule] = rulesFor(presetsOf(own)).of([`container:weir.egress=${text}`]);
  return rule?.egress?.map(({ preset: _preset, ...item }) => item);
}

function refusalOf(labels: Texts, own?: Texts): string {
  try {
    checkPolicyLabels(labels, presetsOf(own));
    return 'accepted';
  } catch (error) {
    return describeError(error);
  }
}

test('a preset allows the same as its items in the label', () => {
  assert.deepEqual(
    egressOf('@npm, db:5432, @api'),
    egressOf('npm.example:443 GET|HEAD, db:5432, api.example:443'),
  );
});

test('a preset that is missing, not valid or empty allows nothing, and the other items stay in force', () => {
  for (const own of [{}, { mine: 'a.example:443\nb.example:http' }, { mine: '# nothing' }]) {
    assert.deepEqual(egressOf('@mine', own), egressOf('none'));
    assert.deepEqual(egressOf('@mine, @api', own), egressOf('none, api.example:443'));
  }
});

test('a label with a wrong preset is refused with the correct form', () => {
  const cases: [Texts, RegExp][] = [
    [{ 'weir.egress': 'db:80, @nmp' }, /entry 2 "@nmp": preset @nmp is unknown \(did you mean @npm\?\)$/],
    [{ 'weir.egress': '@NPM' }, /did you mean @npm/],
    [{ 'weir.egress': '@something' }, /weir preset list/],
    [{ 'weir.ingress': '@npm' }, /in weir.egress only/],
    [{ 'weir.egress': '@npm:443' }, /no port or request \(write @npm alone\)/],
    [{ 'weir.egress': '@npm @api' }, /a comma is missing \(write @npm, @api\)/],
    [{ 'weir.egress': '@' }, /write @NAME/],
    [{ 'weir.egress': '@../x' }, /write @NAME/],
    [{ weir_egres: '@npm' }, /write weir.egress/],
    [{ 'weir.egress': '@npm\n# comment\n- @api, web@shop:80' }, /^accepted$/],
    [{ 'weir.egress': 'a.example:443 GET /a,@npm' }, /comma in its request/],
  ];
  for (const [labels, expected] of cases) assert.match(refusalOf(labels), expected);
});

test('a mistake in a file is reported with its line', () => {
  const cases: [string, RegExp][] = [
    [
      '# a\r\n\r\nhttps://a.example/',
      /mine.txt:3: "https:\/\/a.example\/": is a URL \(write a.example:443\)/,
    ],
    ['a.example:443 GET /a/*', /mine.txt:1: .*\(write a.example:443 GET \/a\/\.\*\)/],
    ['npm', /mine.txt:1: "npm": selects containers/],
    ['@mine', /mine.txt:1: preset @mine contains itself/],
    ['@other', /mine.txt:1: preset @other is not valid: other.txt:1: preset @mine contains itself/],
    ['@apj', /mine.txt:1: preset @apj is unknown \(did you mean @api\?\)/],
    [Array.from({ length: 257 }, (_, at) => `a${at}.example:443`).join('\n'), /:257: more than 256 entries/],
  ];
  for (const [mine, expected] of cases)
    assert.match(refusalOf({ 'weir.egress': '@mine' }, { mine, other: '@mine' }), expected);
});

test('nested presets are expanded, and each item counts once', () => {
  const { items } = presetsOf({ all: '@npm, @both\n10.0.0.0/8:22', both: '@npm\n@api' }).require('all');
  assert.deepEqual(items, ['npm.example:443 GET|HEAD', 'api.example:443', '10.0.0.0/8:22']);
});

test("a user's file replaces a built-in preset, also if it is not valid, and can contain it", () => {
  const itemsWith = (npm: string): string[] | undefined => presetsOf({ npm }).find('npm')?.items;
  assert.deepEqual(itemsWith('mirror.example:443'), ['mirror.example:443']);
  assert.deepEqual(itemsWith('mirror.example:x'), []);
  assert.deepEqual(itemsWith('@npm, mirror.example:443'), ['npm.example:443 GET|HEAD', 'mirror.example:443']);
});

test('a rule stays the same object until the items of one of its presets change', () => {
  const sources = { mode: 'on' as const, optionsOf: () => ({ egress: '@mine' }), presets: presetsOf() };
  const rules = new DeclaredRules(sources);
  const ruleWith = (own: Texts): Rule | undefined => {
    sources.presets = presetsOf(own);
    return rules.of(['weir:network=shop'])[0];
  };
  const first = ruleWith({ mine: '@api' });
  assert.equal(ruleWith({ mine: '# a comment\n@api', npm: 'none' }), first);
  assert.notEqual(ruleWith({ mine: '@api', api: 'b.example:443' }), first);
});

test("presets in an image's label only restrict, and their items count for its size limit", () => {
  const large = Array.from({ length: 200 }, (_, at) => `a${at}.example:443`).join('\n');
  const ruleOf = (egress: string): Rule | undefined =>
    rulesFor(presetsOf({ large })).of(imageRuleLabels({ egress }))[0];
  assert.equal(ruleOf('@npm')?.layer, 'labels');
  assert.match(JSON.stringify(ruleOf('@npm')?.egress), /"preset":"@npm","toFQDNs":.*npm.example/);
  assert.deepEqual(ruleOf('@large')?.egress, egressOf('none'));
});

const PUSH = String.raw`takes <repository> <branches>
@api
git.example:443 POST /<repository>(\.git)?/git-receive-pack push <branches>
git.example:443 POST /api/<repository:encoded>/notes`;

test('the arguments of a preset are names, in which only * and | have a meaning', () => {
  const presets = presetsOf({
    push: PUSH,
    mine: '@push a/b main',
    outer: 'takes <name>\n@push acme/<name> x',
  });
  assert.deepEqual(presets.textsOf('@push c++/a.js|b/*  agent/*|v1.0'), [
    'api.example:443',
    String.raw`git.example:443 POST /(c\+\+/a\.js|b/[^/]*)(\.git)?/git-receive-pack push agent/*|v1.0`,
    String.raw`git.example:443 POST /api/(c\+\+%2Fa\.js|b%2F[^/]*)/notes`,
  ]);
  assert.deepEqual(presets.textsOf('@push a/b.git|c.git x'), presets.textsOf('@push a/b|c x'));
  assert.deepEqual(presets.textsOf('@mine'), presets.textsOf('@push a/b main'));
  assert.deepEqual(presets.textsOf('@outer app'), presets.textsOf('@push acme/app x'));
  assert.deepEqual(presets.require('push').items, PUSH.split('\n'));
});

test('a call with wrong arguments is refused with the right form, and allows nothing', () => {
  const own = { push: PUSH, site: 'takes <name>\n<name>.example:443', wrong: 'takes <a>\n<b>.example:443' };
  const cases: [string, RegExp][] = [
    ['@push', /takes 2 arguments \(write '@push REPOSITORY BRANCHES' as one entry\)/],
    ['@push a/b main extra', /takes 2 arguments/],
    ['@push https://git.example/a/b main', /"https:\/\/git.example\/a\/b" is not an argument/],
    ...['a/../b', 'a/.+)(', 'a/b/', 'a||b', 'a//b'].map((name): [string, RegExp] => [
      `@push ${name} x`,
      /is not an argument/,
    ]),
    ['@site a/b', /not valid with these arguments/],
    ['@wrong a', /wrong.txt:2: <b> is not a parameter/],
    ['@npm x', /write @npm alone/],
  ];
  for (const [text, expected] of cases) {
    assert.match(refusalOf({ 'weir.egress': text }, own), expected);
    assert.deepEqual(egressOf(text, own), egressOf('none'));
  }
});

test('unwanted entries are denied only where TLS is intercepted anyway, and unless the label names their site', () => {
  const presets = presetsOf({ tool: '@api\nunwanted api.example:443 /events\nunwanted logs.example' });
  const passing = (egress: string, ...labels: string[]): boolean[] => {
    const sources = {
      presets,
      checksServerNames: true,
      namesOfSecret: (name: string) => [`${name}.example`],
    };
    const container = new Container([`container:weir.egress=*:443, ${egress}`, ...labels], sources);
    return [container.sends('api.example:443', 'GET /events'), container.sends('logs.example:443', 'GET /')];
  };
  assert.deepEqual(passing('@tool', 'weir:inspect=all'), [false, false]);
  assert.deepEqual(passing('@tool', 'weir:secret=api'), [false, false]);
  assert.deepEqual(passing('@tool', 'weir:secret=other'), [true, false]);
  assert.deepEqual(passing('@tool', 'weir:inspect=all except api.example'), [true, false]);
  assert.deepEqual(passing('@tool, logs.example:443', 'weir:inspect=all'), [false, true]);
  assert.deepEqual(passing('@tool'), [true, true]);
  assert.match(
    refusalOf({ 'weir.egress': '@bad' }, { bad: 'unwanted 10.0.0.1' }),
    /only a DNS name can be unwanted/,
  );
});

test('the name of an unwanted path leads to the proxy, but no request to it passes', () => {
  const presets = presetsOf({
    tool: 'unwanted a.example:443 /events\nunwanted b.example:443 POST /mcp tool run\nunwanted c.example',
  });
  const containerWith = (...labels: string[]): Container =>
    new Container(['container:weir.egress=@tool', ...labels], { presets, checksServerNames: true });
  const [sandbox, targets] = [containerWith('weir:inspect=all'), 'a.example:443 b.example:443 c.example:443'];
  assert.equal(sandbox.reached(targets), 'a.example:443');
  assert.ok(['GET /events', 'POST /events', 'GET /'].every((each) => !sandbox.sends('a.example:443', each)));
  assert.equal(containerWith().reached(targets), '');
  assert.equal(containerWith('weir:inspect=all except a.example').reached(targets), '');
});

test('an own item with a path lifts only the unwanted entries that may have this path', () => {
  const presets = presetsOf({
    tool: '@api\nunwanted api.example:443 /events/.*\nunwanted api.example:443 /apps/.*',
  });
  const passing = (item: string): string[] => {
    const labels = [`container:weir.egress=@tool, ${item}`, 'weir:inspect=all'];
    const container = new Container(labels, { presets, checksServerNames: true });
    return ['/events/1', '/apps/1'].filter((path) => container.sends('api.example:443', `GET ${path}`));
  };
  assert.deepEqual(passing('api.example:443 GET /apps/1'), ['/apps/1']);
  assert.deepEqual(passing('api.example:443 GET /other'), []);
  assert.deepEqual(passing('api.example:443 GET'), ['/events/1', '/apps/1']);
  assert.deepEqual(passing('other.example:443'), []);
});

test('an unknown preset is not found, a call that is not valid has no items, and each is parsed once', () => {
  const presets = presetsOf({ site: 'takes <name>\n<name>:443' });
  assert.deepEqual([presets.find('unknown'), presets.textsOf('@site')], [undefined, []]);
  assert.equal(presets.find('npm'), presets.find('npm'));
  assert.equal(presets.textsOf('@site a.example'), presets.textsOf('@site a.example'));
});

test('containers cannot fill the memory with calls of a preset', () => {
  const presets = presetsOf();
  for (let at = 0; at < 4_096; at++) presets.textsOf(`@npm ${at}`);
  assert.notEqual(presets.textsOf('@npm further'), presets.textsOf('@npm further'));
});

test('an argument is part of a path as it is, and only a repository loses its .git', () => {
  const presets = presetsOf({ file: 'takes <file>\na.example:443 GET /<file>' });
  assert.deepEqual(presets.textsOf('@file a.git'), [String.raw`a.example:443 GET /a\.git`]);
});

test('an entry with a path overrides an unwanted name', () => {
  const unwantedOf = (entry: string, egress: string): Rule[] =>
    rulesFor(presetsOf({ tool: `api.example:443\nunwanted ${entry}` }))
      .of([`container:weir.egress=${egress}`, 'weir:inspect=all'])
      .filter(({ unwantedBy }) => unwantedBy !== undefined);
  assert.equal(unwantedOf('logs.example:443', '@tool').length, 1);
  assert.deepEqual(unwantedOf('logs.example:443', '@tool, logs.example:443 GET /a'), []);
});
