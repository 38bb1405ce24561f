/** Traces to a DNS name whose address is known. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { compile, DeclaredRules } from '../../../policy/index.ts';
import type { TraceSources } from '../sources.ts';
import { traceHere } from './trace-here.ts';

const [NAME, ADDRESS] = ['api.example', '203.0.113.7'];
const none = (): never[] => [];

interface Extras {
  request?: api.TracedRequest | undefined;
  isBlocked?: boolean;
}

function traced(allowed: string, denied?: string, { request, isBlocked }: Extras = {}): api.TraceResult {
  const labels = ['weir:network=app', `container:weir.egress=${allowed}`];
  if (denied !== undefined) labels.push(`weir:egress-deny=${denied}`);
  const compiled = compile(
    new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}) }).of(labels),
  );
  const sources = sketchOf<TraceSources>({
    config: { policyLabels: 'on' },
    learnedNames: { list: () => [{ name: NAME, address: ADDRESS }], refused: none },
    hostFirewall: { policy: { isEnforced: false } },
    blockLists: { blockers: none },
    domainLists: { blocker: () => (isBlocked ? { list: 'ads', entry: NAME } : undefined) },
    datapath: {
      ipcache: { sources: { host: [], floating: [], nodes: [], cluster: [] } },
      overlay: { list: () => new Map() },
      endpoints: { list: none },
      enforcement: { namesOf: () => [NAME], compiled, context: { mode: 'default', groupOf: () => 0 } },
      balancer: { frontends: none },
      ports: { list: none },
    },
    networks: { list: none, bridges: none },
    endpoints: { list: none },
    requests: { limits: () => ({ ofFilter: () => undefined, ofRequest: () => undefined }) },
  });
  return traceHere(sources, {
    source: { labels },
    destination: { labels: [`fqdn:${NAME}`] },
    dports: [{ port: 80, protocol: 'TCP' }],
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
