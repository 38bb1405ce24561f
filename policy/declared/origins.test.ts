/** How the rules of labels name their origin, and what `weir allow` and denials add to them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { DeniedName, Rule } from '../rule.ts';
import { DeclaredRules, type DeclaredSources, doubtsAbout, ingressOfText } from './declared-rules.ts';
import { denyRules, holdsAtHosts, isForPublicServers, unwantedRules } from './egress-deny.ts';
import { isTooLarge } from './image-limit.ts';
import { parseItem } from './peer-text.ts';

function rulesOf(labels: string[], sources: Partial<DeclaredSources> = {}): Rule[] {
  return new DeclaredRules({ mode: 'on', optionsOf: () => ({}), ...sources }).of(labels);
}
const siteOf = (text: string): DeniedName => denyRules(text, undefined)[0]!.denies!.site;
const allowsOf = (value: string): string[] => [value];

test('an allow repeats a valid label and names itself as an origin, and repeats no invalid one', () => {
  const additionTo = (egress: string): Rule =>
    rulesOf(['container:app=web', `container:weir.egress=${egress}`, 'weir:allow=cache'], { allowsOf }).at(
      -1,
    )!;
  const [valid, invalid] = [additionTo('db'), additionTo('db:x')];
  assert.deepEqual(valid.labels, ['weir:from=weir.egress=db, cache', 'weir:from=weir allow']);
  assert.deepEqual([valid.addition, invalid.addition], [{ repeats: 'weir:from=weir.egress=db' }, {}]);
  assert.equal(invalid.labels?.[0], 'weir:from=weir.egress=cache');
});

test("an allow gets a rule in the image's layer only if the image restricts egress", () => {
  const layersWith = (...labels: string[]): unknown[] =>
    rulesOf([...labels, 'weir:allow=cache'], { allowsOf }).flatMap(({ addition, layer }) =>
      addition ? [layer] : [],
    );
  assert.deepEqual([layersWith(), layersWith('weir:image-egress=db')], [[undefined], [undefined, 'labels']]);
});

test('no allows are looked up for a container without that label', (context) => {
  const lookUp = context.mock.fn(allowsOf);
  assert.deepEqual([rulesOf(['container:app=web'], { allowsOf: lookUp }), lookUp.mock.callCount()], [[], 0]);
});

test('the origin has a list as it was written, unless it has several lines', () => {
  const originOf = (text: string): unknown => rulesOf([`container:weir.ingress=${text}`])[0]?.labels?.[0];
  assert.deepEqual(['a,b', 'a\nb'].map(originOf), [
    'weir:from=weir.ingress=a,b',
    'weir:from=weir.ingress=a, b',
  ]);
});

test('learning needs a valid list of egress', () => {
  const counts = ['egress=db, * learn', 'egress=db:x, * learn', 'ingress=db, * learn'].map(
    (label) => rulesOf([`container:weir.${label}`]).length,
  );
  assert.deepEqual(counts, [2, 1, 1]);
});

test("a long list keeps its checks of names in a container's own label", () => {
  const text = Array.from({ length: 400 }, (_, at) => `n${at}.example:443`).join();
  const [rule] = rulesOf([`container:weir.egress=${text}`], { checksServerNames: true });
  assert.match(JSON.stringify(rule?.egress), /serverNames/);
});

test('a set has only the ports that follow it, and another entry of a list is read as in a label', () => {
  const items = ingressOfText('@office, @home:22/tcp, world:80 GET /a', 'the list', () => {});
  assert.deepEqual(
    items.map(({ toPorts }) => toPorts?.[0]?.ports[0]?.port),
    [undefined, '22', '80'],
  );
  assert.equal('toPorts' in items[0]!, false);
});

test('a denial is narrow beside a pattern that allows the rest of its domain', () => {
  const doubtsWith = (egress: string): string[] =>
    doubtsAbout({ 'weir.egress': egress, 'weir.egress-deny': 'a.io' });
  assert.match(doubtsWith('b.io, *.a.io').join(), /denying a.io leaves www.a.io open/);
  assert.deepEqual(doubtsWith('db, b.io'), []);
});

test('a denied operation has a second port without TLS only if it is on the port of HTTPS', () => {
  const portsOf = (port: number): unknown =>
    denyRules(`a.io:${port} POST /graphql mutation *`, undefined)[0]?.denies?.ports.map((each) => each.port);
  assert.deepEqual([portsOf(443), portsOf(8443)], [['443', '80'], ['8443']]);
});

test('a denied operation of GraphQL keeps its path', () => {
  assert.equal(siteOf('a.io:443 POST /graphql mutation *').path, '/graphql');
});

test('a denied method of MCP stands for all tools only if it calls them', () => {
  const deniesTools = (method: string): unknown =>
    siteOf(`a.io:443 POST /mcp call prompts/get|${method}`).body?.operations.includes('tool *');
  assert.deepEqual(['tools/call', 'resources/read'].map(deniesTools), [true, false]);
});

test('a denied push to one repository has one pattern for its paths, and a path in another form is kept beside it', () => {
  const pathOf = (path: string): string | undefined => siteOf(`a.io:443 POST ${path} push main`).path;
  const pushes = String.raw`(\.git)?(/\.git)?/git-receive-pack`;
  assert.equal(pathOf('/app/git-receive-pack'), `(/app)${pushes}`);
  assert.match(pathOf('/app/git-.*') ?? '', /\|\/app\/git-\.\*$/);
});

test("an image's ranges count again only for the ranges inside them", () => {
  const hosts = Array.from({ length: 200 }, (_, at) => `10.0.0.${at}/32`);
  const isLarge = (list: string[]): boolean => isTooLarge(list.map((cidr) => parseItem(cidr)));
  assert.deepEqual([isLarge(hosts), isLarge([...hosts, '10.0.0.0/24'])], [false, true]);
});

test('a denied name with a port is denied at a container of that name on this port only', () => {
  const hasPorts = (text: string): unknown =>
    denyRules(text, undefined)[0]?.egressDeny?.map((item) => 'toPorts' in item);
  assert.deepEqual(['a.io:22', 'a.io'].map(hasPorts), [
    [true, true],
    [true, false],
  ]);
});

test('a denied request holds at hosts too, unless it is for all public names or comes from a preset', () => {
  const rules = [
    ...denyRules('a.io:443 PUT /a, *:443 PUT /a, a.io', undefined),
    ...unwantedRules('a.io:443 PUT /a', '@tool', {}),
  ];
  assert.deepEqual(rules.map(isForPublicServers), [false, true, false, true]);
  assert.deepEqual(rules.map(holdsAtHosts), [true, false, false, false]);
});
