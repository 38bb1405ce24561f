import assert from 'node:assert/strict';
import test from 'node:test';
import { DeclaredRules } from '../declared/declared-rules.ts';
import { parsePolicy } from '../parse/parse.ts';
import type { HttpRequest } from '../requests/request.ts';
import { compile } from '../resolve/compile.ts';
import type { KnownSecret, SecretLookup } from '../secret-use.ts';
import type { TraceQuery, TraceResult } from './query.ts';
import { trace } from './trace.ts';

const SECRETS: KnownSecret[] = [
  { name: 'key', value: 'hidden', names: ['ai.io'], header: { name: 'Authorization' } },
  { name: 'free', value: 'hidden' },
  { name: 'pair', certificate: 'PEM' },
];
const secretOf: SecretLookup = ({ name }) => SECRETS.find((each) => each.name === name);
const LABELS = ['container:weir.egress=ai.io:443, git.io:443 GET /repos/.*, plain.io:443', 'weir:secret=key'];
const DECLARED = new DeclaredRules({
  mode: 'on',
  checksServerNames: true,
  optionsOf: () => ({}),
  namesOfSecret: (name) => secretOf({ name })?.names,
}).of(LABELS);

function http(text: string, more: Partial<HttpRequest> = {}): HttpRequest {
  const [method = '', path = '/'] = text.split(' ');
  return { kind: 'http', method, path, host: '', headers: [], ...more };
}

function traceOf(rules: typeof DECLARED, name: string, more: Partial<TraceQuery>): TraceResult {
  const query = {
    source: LABELS,
    destination: [`fqdn:${name}`],
    dports: [{ port: 443, protocol: 'TCP' as const }],
  };
  const result = trace(
    compile(rules),
    { ...query, secretOf, ...more },
    { mode: 'default', groupOf: () => 0, hostAddresses: () => ['2001:db8:1::1'] },
  );
  assert.doesNotMatch(JSON.stringify(result), /hidden/);
  return result;
}

const textOf = ({ verdict, reason }: TraceResult): string => `${verdict}: ${reason.split('; ingress')[0]}`;
const AUDIT = { sourceAudited: true };

for (const [name, query, expected] of [
  [
    'git.io',
    { request: http('GET /repos/a') },
    /^allowed.* allows GET \/repos\/a; the proxy opens TLS for git.io$/,
  ],
  ['git.io', { request: http('GET /repos/a', { host: 'Git.io.:443' }) }, /^allowed/],
  ['git.io', { request: http('PUT /repos/a') }, /^denied.* only other HTTP requests; the proxy opens TLS/],
  ['git.io', { request: http('PUT /repos/a'), ...AUDIT }, /^audited/],
  [
    'git.io',
    { request: http('GET /repos/a', { host: 'ai.io' }), destinationName: 'git.io', ...AUDIT },
    /^denied.* not the server name/,
  ],
  [
    'git.io',
    { request: http('GET /repos/a', { host: 'ai.io' }) },
    /^denied.* the server name ai.io is denied/,
  ],
  ['git.io', { request: http('GET /repos/a'), serverName: '' }, /^denied.* without a server name/],
  ['git.io', { request: { kind: 'tls', serverName: 'git.io' } }, /^allowed.* opens TLS for git.io$/],
  ['git.io', {}, /^redirected.* opens TLS for git.io and checks its HTTP requests$/],
  ['ai.io', { request: http('POST') }, /^allowed.* and sets the header authorization from the secret key$/],
  ['ai.io', { request: http('TRACE'), ...AUDIT }, /^denied.* would repeat a secret/],
  ['ai.io', {}, /^redirected.* sets the secret key$/],
  ['plain.io', { request: http('POST') }, /^allowed.* does not open TLS, so any request passes$/],
  ['plain.io', { request: http('POST'), serverName: 'ai.io' }, /^allowed.* does not open TLS/],
  ['other.io', { request: http('GET') }, /^denied.* no rule allows it/],
] as [string, Partial<TraceQuery>, RegExp][])
  test(`with labels, ${JSON.stringify(query)} to ${name} is ${expected}`, () =>
    assert.match(textOf(traceOf(DECLARED, name, query)), expected));

test('the rules inside TLS are listed with their server name', () => {
  assert.deepEqual(
    traceOf(DECLARED, 'git.io', {}).requestRules?.map(({ kind, match }) => `${kind} ${match}`),
    ['http {"serverName":"git.io","method":"GET","path":"/repos/.*","anyQuery":true}'],
  );
});

const header = (fields: string): string => `rules: {http: [{headerMatches: [{name: X-A, ${fields}}]}]}`;

for (const [port, fields, sent, expected] of [
  [443, header('secret: {name: free}'), 'hidden', /^allowed/],
  [443, header('secret: {name: free}'), 'guess', /^denied.* only other HTTP requests/],
  [
    443,
    header('secret: {name: key}, mismatch: ADD'),
    'a',
    /^allowed.* adds the header x-a from the secret key$/,
  ],
  [80, header('secret: {name: key}, mismatch: ADD'), 'a', /^denied.* only for TLS to port 443 of ai.io$/],
  [80, header('value: b, mismatch: DELETE'), 'a', /^allowed.*; the proxy removes the header x-a$/],
  [
    443,
    header('secret: {name: none}, mismatch: REPLACE'),
    'a',
    /^denied.* none of headerMatches does not exist/,
  ],
  [443, header('secret: {name: none}, value: a'), 'a', /^allowed/],
  [443, 'terminatingTLS: {secret: {name: free}}', 'a', /^denied.* has no certificate and key/],
  [8443, 'terminatingTLS: {secret: {name: pair}}', 'a', /^allowed.* to the server without TLS$/],
  [80, 'originatingTLS: {secret: {name: pair}}', 'a', /^allowed.* to the server in TLS$/],
  [80, 'originatingTLS: {secret: {name: none}}', 'a', /^denied.* does not exist/],
] as const)
  test(`with {${fields}} on port ${port}, the header value ${sent} is ${expected}`, () => {
    const item = `{toFQDNs: [{matchName: ai.io}], toPorts: [{ports: [{port: ${port}}], ${fields}}]}`;
    const rules = parsePolicy(`{endpointSelector: {}, egress: [${item}]}`, 'f');
    const request = http('GET', { headers: [['X-A', sent]] });
    assert.match(textOf(traceOf(rules, 'ai.io', { request, dports: [{ port, protocol: 'TCP' }] })), expected);
  });

test('a server whose rules end TLS refuses a client whose rules send plain HTTP', () => {
  const on = (fields: string): string => `[{toPorts: [{ports: [{port: 443}], ${fields}}]}]`;
  const traced = (
    client: string,
    server = 'pair',
    more: Partial<TraceQuery> = { request: http('GET') },
  ): string => {
    const ingress = on(`terminatingTLS: {secret: {name: ${server}}}`);
    const rules = parsePolicy(`{endpointSelector: {}, egress: ${on(client)}, ingress: ${ingress}}`, 'f');
    const { verdict, reason } = traceOf(rules, '', { destination: ['app=web'], ...more });
    return `${verdict}: ${reason}`;
  };
  assert.match(traced('rules: {http: [{}]}'), /^denied: ingress.* rule 1 allows only TLS$/);
  assert.match(traced('originatingTLS: {secret: {name: pair}}'), /^allowed/);
  assert.match(traced(''), /^allowed/);
  assert.match(traced('', 'none', {}), /^redirected.* refuses its TLS: the secret none/);
});

test('the rule for all public names allows a name only at a public address, as in the datapath', () => {
  const source = ['container:weir.egress=*:5432'];
  const rules = new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}) }).of(source);
  const verdicts = ['93.184.216.34/32', '192.168.1.1/32', '2001:db8:2::9/128', '2001:db8:1:2::9/128'].map(
    (address) => {
      const dports = [{ port: 5432, protocol: 'TCP' as const }];
      return traceOf(rules, '', { source, destination: ['fqdn:db.io', `cidr:${address}`], dports }).verdict;
    },
  );
  assert.deepEqual(verdicts, ['allowed', 'denied', 'allowed', 'denied']);
});

test('TLS is denied on a port where the proxy reads HTTP for a denial', () => {
  const source = ['container:weir.egress=b.io', 'weir:egress-deny=a.io:9443 PUT /.*'];
  const rules = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of(source);
  const verdictOn = (request: NonNullable<TraceQuery['request']>): string =>
    textOf(traceOf(rules, 'b.io', { source, request, dports: [{ port: 9443, protocol: 'TCP' }] }));
  assert.match(
    verdictOn({ kind: 'tls', serverName: 'b.io' }),
    /^denied.*"a.io:9443 PUT .* accepts only HTTP/,
  );
  assert.match(verdictOn(http('PUT')), /^allowed/);
});
