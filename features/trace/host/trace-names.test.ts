/** Traces to a DNS name whose address is known. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { compile, DeclaredRules, parsePolicy } from '../../../policy/index.ts';
import type { TraceSources } from '../sources.ts';
import { traceHere } from './trace-here.ts';

const [NAME, ADDRESS] = ['api.example', '203.0.113.7'];
const none = (): never[] => [];
const noLimit = (): undefined => undefined;

interface Extras {
  request?: api.TracedRequest | undefined;
  isBlocked?: boolean;
  /** Whether the name leads to this host. */
  isHost?: boolean;
  audit?: boolean;
  /** Imported rules, as YAML. */
  rules?: string;
  /** The destination, instead of the name. */
  to?: api.TraceParty;
  port?: number;
  /** A container with the labels, as the source. Only web has resolved the name. */
  from?: string;
}

function traced(
  allowed: string,
  denied?: string,
  { request, isBlocked, isHost, audit = false, to, port = 80, rules = '[]', from }: Extras = {},
): api.TraceResult {
  const labels = ['weir:network=app', `container:weir.egress=${allowed}`];
  if (denied !== undefined) labels.push(`weir:egress-deny=${denied}`);
  const declared = new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}) });
  const compiled = compile([...parsePolicy(rules, 'f'), ...declared.of(labels)]);
  const view = { key: 'e', identity: 300, network: 'app', ipv4: '10.210.0.9', ipv6: '' };
  const containers = from === undefined ? [] : [{ ...view, containerId: from, containerName: from }];
  const sources = sketchOf<TraceSources>({
    labelsOf: (identity) =>
      identity === 300 ? labels : [identity === 1 ? 'reserved:host' : 'reserved:world'],
    policy: { revision: 1 },
    config: { policyLabels: 'on' },
    learnedNames: { list: () => [{ name: NAME, address: ADDRESS }], refused: none },
    hostFirewall: { policy: { isEnforced: false } },
    blockLists: { blockers: none },
    domainLists: { blocker: () => (isBlocked ? { list: 'ads', entry: NAME } : undefined) },
    datapath: {
      ipcache: { sources: { host: isHost ? [ADDRESS] : [], floating: [], nodes: [], cluster: [] } },
      overlay: { list: () => new Map() },
      audit,
      endpoints: { list: none, hasAddress: () => false },
      enforcement: {
        named: {
          namesOf: (_, container = 'web') => (isHost || container !== 'web' ? [] : [NAME, 'other.example']),
        },
        enforced: () => ({}),
        compiled,
        context: { mode: 'default', groupOf: () => 0 },
      },
      balancer: { frontends: none, list: none },
      ports: { list: none, frontends: none },
    },
    networks: { list: none, bridges: none, isSpanned: () => false },
    endpoints: { list: () => containers },
    requests: { limits: () => ({ ofFilter: noLimit, ofRequest: noLimit, ofInterception: noLimit }) },
  });
  return traceHere(sources, {
    source: from === undefined ? { labels } : { endpoint: `container-name:${from}` },
    destination: to ?? { labels: [`fqdn:${NAME}`] },
    dports: [{ port, protocol: 'TCP' }],
    wantsAdvice: true,
    ...(request && { request }),
  });
}

test('a name that no rule allows is allowed if its address is', () => {
  const { verdict, reason } = traced(`203.0.113.0/24:80, ${NAME}:22`);
  assert.equal(verdict, 'allowed');
  assert.match(reason, /^no rule allows the name, but its address 203.0.113.7 passes: /);
  assert.equal(traced(`198.51.100.0/24:80, ${NAME}:22`).verdict, 'denied');
});

test('a name on a block list stays denied although its address is allowed', () => {
  assert.equal(traced(`203.0.113.0/24:80, ${NAME}:22`, undefined, { isBlocked: true }).verdict, 'denied');
});

test('a name that a rule allows is denied if its address is', () => {
  assert.equal(traced(`${NAME}:80/tcp`, '203.0.113.0/24').verdict, 'denied');
});

test('a denied name is denied on the port of HTTP too, also if its address is allowed', () => {
  const { verdict, reason } = traced(`${NAME}:80`, `${NAME}:80`);
  assert.equal(verdict, 'denied');
  assert.match(reason, /matches "api.example:80" of weir.egress-deny/);
  assert.equal(traced('203.0.113.0/24:80', `${NAME}:80`).verdict, 'denied');
  assert.equal(traced(`${NAME}:80`, `${NAME}:80 DELETE`).verdict, 'redirected');
});

test('no entry is advised for a denied name', () => {
  assert.match(traced('other.example:80').advice?.[0] ?? '', /: api.example:80\/tcp$/);
  assert.equal(traced('other.example:80', `${NAME}:80`).advice, undefined);
});

test('a rule for Kafka allows nothing of a denied name, with or without a request', () => {
  const kafka = `${NAME}:80 produce orders`;
  assert.equal(traced(kafka).verdict, 'redirected');
  for (const request of [undefined, { kafkaApiKey: 'produce', kafkaTopics: ['orders'] }]) {
    const { verdict, reason } = traced(kafka, `${NAME}:80`, { request });
    assert.equal(verdict, 'denied');
    assert.match(reason, /weir.egress-deny/);
  }
});

test('an address with a denied name has a verdict only for a request, because it has another name too', () => {
  const verdictOf = (request?: api.TracedRequest): string =>
    traced('203.0.113.0/24:80', NAME, { to: { address: ADDRESS }, request }).verdict;
  assert.deepEqual([undefined, { host: NAME }, { host: 'other.example' }].map(verdictOf), [
    'redirected',
    'denied',
    'allowed',
  ]);
});

test('a name that leads to the host is denied if the proxy or the lookup refuses it', () => {
  const atHost = (denied: string, audit = false): api.TraceResult =>
    traced('host', denied, { isHost: true, audit });
  assert.equal(atHost(`${NAME}:443`).verdict, 'allowed');
  assert.equal(atHost(`${NAME}:80`).verdict, 'denied');
  assert.match(
    atHost(NAME).reason,
    /^api.example does not resolve: it matches "api.example" of weir.egress-deny/,
  );
  const { verdict, reason } = atHost(`${NAME}:22`);
  assert.equal(verdict, 'denied');
  assert.match(reason, /^api.example does not resolve, because "api.example:22" .* its address 203.0.113.7/);
  assert.notEqual(atHost(`${NAME}:22`, true).verdict, 'denied');
  assert.equal(traced(`${NAME}:80`, `${NAME}:22`).verdict, 'redirected');
});

test('a request for an allowed name has that Host at the address of the name too', () => {
  const verdictFor = (host: string): string => {
    const toPorts = `[{ports: [{port: "80", protocol: TCP}], rules: {http: [{host: ${host}}]}}]`;
    const rules = `[{endpointSelector: {}, egress: [{toEntities: [host], toPorts: ${toPorts}}]}]`;
    return traced(`${NAME}:80`, undefined, { isHost: true, rules, request: { path: '/' } }).verdict;
  };
  assert.deepEqual([NAME, 'other.example'].map(verdictFor), ['allowed', 'denied']);
});

test('the server name is the name of the destination, and the header Host only for an address', () => {
  const extras = { port: 443, request: { method: 'GET', host: 'third.example' } };
  const allowed = `${NAME}:443 GET, third.example:443`;
  assert.match(traced(allowed, undefined, extras).reason, /the host third.example is not the server name/);
  assert.match(
    traced(`${NAME}:443 GET`, undefined, { ...extras, to: { address: ADDRESS } }).reason,
    /the server name third.example is denied/,
  );
});

test('an address has only the names that the source has resolved, and for labels those of any container', () => {
  for (const to of [{ address: ADDRESS }, { labels: [`cidr:${ADDRESS}`] }]) {
    const verdictFrom = (source: Extras) =>
      traced(`${NAME}:22`, undefined, { ...source, to, port: 22 }).verdict;
    assert.deepEqual([{ from: 'web' }, { from: 'twin' }, {}].map(verdictFrom), [
      'allowed',
      'denied',
      'allowed',
    ]);
  }
});

test('a name is allowed for a container that has not resolved it yet', () => {
  assert.equal(traced(`${NAME}:22`, undefined, { from: 'twin', port: 22 }).verdict, 'allowed');
});
