import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { checkPolicyLabels, DeclaredRules } from '../declared/declared-rules.ts';
import { parsePolicy } from '../parse/parse.ts';
import { operation, type Operations } from '../requests/operations.ts';
import { compile } from '../resolve/compile.ts';
import type { Rule } from '../rule.ts';
import type { TracePort, TraceQuery } from '../verdict/query.ts';
import { trace } from '../verdict/trace.ts';
import { findAllowance, LABEL_METHODS } from './allowance.ts';

interface Attempt {
  server: keyof typeof SERVERS;
  port: number;
  protocol: TracePort['protocol'];
  request: { method: string; path: string; body?: Operations } | undefined;
  /** The SNI or HTTP host, if it is not api.test. */
  asks?: string;
}

const NETWORK = 'weir:network=shop';
const CLIENT = ['weir:name=job', NETWORK];
const outside = (ip: string): api.FlowPeer => ({ ip, identity: 2, labels: ['reserved:world'] });
const container = (containerName: string, ...labels: string[]): api.FlowPeer => ({
  ip: '10.0.0.3',
  identity: 300,
  containerName,
  labels: [`weir:name=${containerName}`, NETWORK, ...labels],
});
const SERVERS = {
  address: outside('192.0.2.9'),
  address6: outside('2001:db8::9'),
  site: { ...outside('192.0.2.10'), dnsNames: ['api.test'] },
  container: container('db'),
  entityName: container('world'),
  dottedName: container('a.b'),
  service: container(
    'shop-web-1',
    'container:com.docker.compose.service=web',
    'container:com.docker.compose.project=shop',
  ),
  namesake: container(
    'blog-web-1',
    'container:com.docker.compose.service=web',
    'container:com.docker.compose.project=blog',
  ),
  serviceLikeContainer: container('shop-db-1', 'container:com.docker.compose.service=db'),
  host: { ip: '10.0.0.1', identity: 1, labels: ['reserved:host'] },
  namedHost: { ip: '10.0.0.1', identity: 1, labels: ['reserved:host'], dnsNames: ['api.test'] },
};

const PROTOCOLS = ['TCP', 'UDP', 'SCTP'] as const;
const METHODS = LABEL_METHODS.filter((method) => method !== 'CONNECT');
const segment = fc.stringMatching(/^[a-z][-a-z0-9.+,*$'(){}|^[\]@:=&]{0,5}$/);
const target = fc
  .tuple(fc.array(segment, { maxLength: 3 }), fc.constantFrom('', '?a=1'))
  .map(([segments, query]) => `/${segments.join('/')}${query}`);
const attempts = fc
  .record({
    server: fc.constantFrom(...(Object.keys(SERVERS) as Attempt['server'][])),
    port: fc.oneof(fc.constantFrom(80, 443, 5432), fc.integer({ min: 54, max: 65_534 })),
    protocol: fc.constantFrom(...PROTOCOLS),
    request: fc.option(fc.record({ method: fc.constantFrom(...METHODS), path: target }), {
      nil: undefined,
      freq: 2,
    }),
  })
  .map((attempt): Attempt => (attempt.request ? { ...attempt, protocol: 'TCP' } : attempt));

function denialOf({ server, port, protocol, request }: Attempt): api.Flow {
  const serverName = server === 'site' && port === 443 ? { serverName: 'api.test' } : {};
  return {
    ...{
      time: '',
      type: request ? 'l7' : 'drop',
      verdict: 'dropped',
      reason: 'Policy denied',
      reasonCode: 133,
    },
    ...{ direction: 'egress', protocol, ctState: 'new', rule: 0, ruleLabels: [], policyRevision: 1 },
    ...{
      length: 60,
      interface: '',
      summary: '',
      source: container('job'),
      destination: { ...SERVERS[server], port },
    },
    ...(request && { request: { kind: 'http', host: 'api.test', ...serverName, ...request } }),
  };
}

/** Returns what the client sends: the request, or else what is usual on the ports of a site. */
function sent({ server, port, protocol, request, asks = 'api.test' }: Attempt): Partial<TraceQuery> {
  const http = { kind: 'http' as const, host: asks, headers: [], method: 'GET', path: '/', ...request };
  const isSite = server === 'site' && protocol === 'TCP';
  if (isSite && port === 443)
    return { serverName: asks, request: request ? http : { kind: 'tls', serverName: asks } };
  return request || (isSite && port === 80) ? { request: http } : {};
}

function passes(attempt: Attempt, label: string, imported: Rule[]): boolean {
  const { server, port, protocol } = attempt;
  const { labels, ip, dnsNames }: api.FlowPeer = SERVERS[server];
  const address = labels.includes('reserved:world') ? [`cidr:${ip}`] : labels;
  const source = [...CLIENT, `container:weir.egress=${label}`];
  const declared = new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}) }).of(
    source,
  );
  const query = {
    source,
    destination: server === 'site' ? dnsNames!.map((name) => `fqdn:${name}`) : address,
    dports: [{ port, protocol }],
    ...sent(attempt),
  };
  return (
    trace(compile([...imported, ...declared]), query, { mode: 'default', groupOf: () => 0 }).verdict !==
    'denied'
  );
}

/** Returns the attempts that differ in one respect. */
function neighbours(attempt: Attempt): Attempt[] {
  const { request, protocol, port, server } = attempt;
  const method = request?.method === 'GET' ? 'PUT' : 'GET';
  const requests = request
    ? [
        { ...request, method },
        { ...request, path: `/other${request.path}` },
      ]
    : [];
  return [
    ...PROTOCOLS.filter((each) => each !== protocol).map((each) => ({
      ...attempt,
      protocol: each,
      request: undefined,
    })),
    { ...attempt, port: port + 1 },
    { ...attempt, server: server === 'address' ? 'container' : 'address' },
    ...requests.map((each) => ({ ...attempt, request: each })),
  ];
}

/** Returns the attempts that an advice may allow too, each with the words by which it then has to say so. */
function relatives(attempt: Attempt): [Attempt, RegExp][] {
  const { server, request } = attempt;
  const others = (Object.keys(SERVERS) as Attempt['server'][]).filter((each) => each !== server);
  const all = others.map((each): [Attempt, RegExp] => [
    { ...attempt, server: each },
    /host/i.test(each) ? /every address of the host/ : /every container and service named/,
  ]);
  if (server === 'site' || request) all.push([{ ...attempt, asks: 'other.test' }, /other sites|any Host/]);
  if (request)
    all.push([
      { ...attempt, request: { ...request, path: request.path.replace(/\?.*|$/, '?b=2') } },
      /any query/,
    ]);
  return all;
}

test('advice, as a label and as a file, allows the denied flow, and names all else that it opens', () => {
  const property = fc.property(attempts, (attempt) => {
    const { item, reason, ruleItems, alsoOpens } = findAllowance(denialOf(attempt), 'egress');
    if (attempt.server === 'site' && attempt.port === 443 && attempt.protocol === 'UDP')
      return assert.match(reason!, /QUIC/);
    checkPolicyLabels({ 'weir.egress': item! });
    const file = JSON.stringify([
      { endpointSelector: { matchLabels: { 'weir:name': 'job' } }, egress: ruleItems },
    ]);
    assert.equal(passes(attempt, 'none', []), false);
    for (const [label, rules] of [
      [item!, []],
      ['none', parsePolicy(file, 'advice')],
    ] as [string, Rule[]][]) {
      assert.ok(passes(attempt, label, rules), `${label} ${file}`);
      for (const [other, words] of relatives(attempt))
        if (passes(other, label, rules))
          assert.match(alsoOpens.join(), words, `${label} ${JSON.stringify(other)}`);
      assert.deepEqual(
        neighbours(attempt).filter((each) => passes(each, label, rules)),
        [],
        `${label} ${file}`,
      );
    }
  });
  const examples = [80, 443, 8080].flatMap((port) =>
    [undefined, { method: 'GET', path: '/' }].map((request): [Attempt] => [
      { server: 'site', port, protocol: 'TCP', request },
    ]),
  );
  fc.assert(property, { numRuns: sized(16, 1_000), examples });
});

test('advice for TCP names the protocol, and that for a WebDAV request the method', () => {
  const itemFor = (request?: Attempt['request']): string | undefined =>
    findAllowance(denialOf({ server: 'address', port: 5432, protocol: 'TCP', request }), 'egress').item;
  assert.equal(itemFor(), '192.0.2.9:5432/tcp');
  assert.equal(itemFor({ method: 'PROPFIND', path: '/dav' }), '192.0.2.9:5432 PROPFIND /dav');
});

test('advice for a container on another network names that network first', () => {
  const flow = denialOf({ server: 'container', port: 80, protocol: 'TCP', request: undefined });
  flow.destination.labels = ['weir:name=db', 'weir:network=far'];
  assert.equal(findAllowance(flow, 'egress').item, 'weir:network=far+weir:name=db:80/tcp');
});

test('advice for a body allows its operations, and no body with one more', () => {
  const VERBS = { git: ['push', 'delete'], graphql: ['mutation'], mcp: ['tool', 'call'] };
  const name = fc.string({ unit: fc.constantFrom(...Array.from('ab*|,% ü/')), minLength: 1, maxLength: 5 });
  const bodies = fc.constantFrom('git', 'graphql', 'mcp').chain((kind) => {
    const one = fc
      .tuple(fc.constantFrom(...VERBS[kind]), name)
      .map(([verb, text]) => operation(verb, kind === 'git' ? `refs/heads/${text}` : text));
    return fc.record({
      kind: fc.constant(kind),
      operations: fc.array(one, { minLength: 1, maxLength: 3 }),
      other: one,
    });
  });
  const property = fc.property(bodies, target, ({ kind, operations, other }, text) => {
    // The checker reads no other body than that of MCP if the URL has a query.
    const path = kind === 'mcp' ? text : text.replace(/\?.*/, '');
    const attempt = (all: string[]): Attempt => ({
      ...{ server: 'site', port: 443, protocol: 'TCP' },
      request: { method: 'POST', path, body: { kind, operations: all } },
    });
    const flow = denialOf(attempt(operations));
    const { item = '' } = findAllowance(
      { ...flow, request: { ...(flow.request as api.FlowHttp), bodyKind: kind, operations } },
      'egress',
    );
    checkPolicyLabels({ 'weir.egress': item });
    assert.ok(passes(attempt(operations), item, []), item);
    assert.equal(passes(attempt([...operations, other]), item, []), operations.includes(other), item);
  });
  fc.assert(property, { numRuns: sized(25, 3_000) });
});
