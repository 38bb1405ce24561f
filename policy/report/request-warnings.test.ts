import assert from 'node:assert/strict';
import test from 'node:test';
import { parsePolicy } from '../parse/parse.ts';
import { compile } from '../resolve/compile.ts';
import { RequestWarnings } from './request-warnings.ts';

const WEB = 'fromEndpoints: [{matchLabels: {app: web}}]';
const GET = 'rules: {http: [{method: GET}]}';

function item(peer: string, rules = '', port = 80): string {
  return `{${peer}, toPorts: [{ports: [{port: ${port}}], ${rules}}]}`;
}

/** Returns the warnings about the first of several rules with one item each. */
function warningsOn(...items: string[]): string[] {
  const text = items.map((each) => `- {endpointSelector: {matchLabels: {app: api}}, ingress: [${each}]}`);
  const policy = compile(parsePolicy(text.join('\n'), 'f'));
  return new RequestWarnings(policy).check(policy.rules[0] ?? assert.fail(), []);
}

test('warns if another rule allows all requests of the same peer and port', () => {
  for (const other of [
    item(WEB),
    `{${WEB}}`,
    item('fromEndpoints: [{}]'),
    item('fromEntities: [cluster]'),
    item(WEB, 'rules: {http: [{}]}'),
    '{toPorts: [{ports: [{port: 1, endPort: 99}]}]}',
  ])
    assert.deepEqual(
      warningsOn(item(WEB, GET), other),
      ['its HTTP rules for ingress on port 80 have no effect on peers for which rule 2 allows all requests'],
      other,
    );
});

test('a warning about a range names only the ports that the other rule has too', () => {
  const range = `{${WEB}, toPorts: [{ports: [{port: 50, endPort: 99}], ${GET}}]}`;
  const portsWith = (other: string) =>
    warningsOn(range, other).map((text) => /on port (\S+)/.exec(text)?.[1]);
  assert.deepEqual(portsWith(item(WEB, '', 53)), ['53']);
  assert.deepEqual(portsWith('{toPorts: [{ports: [{port: 1, endPort: 60}]}]}'), ['50-60']);
  assert.deepEqual(portsWith(`{${WEB}}`), ['50-99']);
});

test('does not warn about other peers and ports, or an exception for some peers', () => {
  const others = [item(WEB, '', 81), item('fromEntities: [world]'), item(WEB, GET), '{}'];
  const exception = item('fromEndpoints: [{matchLabels: {app: web, admin: "1"}}]');
  assert.deepEqual(warningsOn(item(WEB, GET), ...others, exception), []);
});

test('of two kinds on one port, warns about the one that is ignored', () => {
  const kafka = item(WEB, 'rules: {kafka: [{role: produce}]}');
  assert.match(warningsOn(kafka, item(WEB, GET)).join(), /^its Kafka rules .* rule 2 has HTTP rules, which/);
  assert.deepEqual(warningsOn(item(WEB, GET), kafka), []);
});

for (const [clause, message] of [
  ['headers: ["X-Token: [0-9]+"]', /literally; .* headerMatches: \[\{name: x-token, regex: "\[0-9\]\+"\}\]$/],
  ['path: /public/*', /write \/public\/\.\*$/],
  ['path: /*/a/*.png', /write \/\.\*\/a\/\.\*\\\.png$/],
  ['path: public/.*', /write \/public/],
  ['path: "/users/{id}"', /for a segment$/],
  ['path: "/find?q=.*"', /before the query$/],
  ['method: get', /write GET$/],
  ['method: "GET, POST"', /write GET\|POST$/],
  ['path: "/a/[^/]*/.*", headers: ["Accept: */*", "Content-Type: application/ld+json"]', /^$/],
] as const)
  test(`the warning about {${clause}} is ${message}`, () =>
    assert.match(warningsOn(item(WEB, `rules: {http: [{${clause}}]}`)).join(), message));
