import assert from 'node:assert/strict';
import test from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { CtState, DropReason, EventType, PolicyDirection } from '../../bpf/index.ts';
import type { DnsEvent, FlowEvent, RequestEvent } from '../event.ts';
import { enrich } from '../flow.ts';
import { Monitor } from '../monitor/monitor.ts';
import { requestFlow } from '../request-flow.ts';
import { sampleEvent, sampleNames, sampleRequest } from '../sample.test-support.ts';
import { FlowLog } from './flow-log.ts';
import { FlowRecorder } from './recorder.ts';

function open(names = sampleNames) {
  const log = new FlowLog(64);
  const flows: api.Flow[] = [];
  log.onFlow.add(() => void flows.push(log.at(log.seen - 1)!));
  const recorder = new FlowRecorder({ log, names, node: 'one', revision: () => 3, onQuery: () => {} });
  const monitor = new Monitor(names, recorder);
  const send = (...events: Parameters<Monitor['publish']>[0][]): void => {
    for (const event of events) monitor.publish(event);
  };
  const kinds = (): string[] => flows.map(({ type, verdict }) => `${type} ${verdict}`);
  return { log, flows, recorder, monitor, send, kinds };
}

function verdict(direction: number, change: Partial<FlowEvent>): FlowEvent {
  return sampleEvent({ type: EventType.EVENT_POLICY_VERDICT, reason: 0, direction, ...change });
}

const egress = (change: Partial<FlowEvent> = {}): FlowEvent =>
  verdict(PolicyDirection.DIRECTION_EGRESS, change);
const ingress = (change: Partial<FlowEvent> = {}): FlowEvent =>
  verdict(PolicyDirection.DIRECTION_INGRESS, change);

function query(dns: Partial<api.FlowDns>): DnsEvent {
  return {
    ...{ time: 1_500, protocol: 17 },
    ...{ client: { address: '10.210.0.4', port: 4242 }, server: { address: '192.0.2.53', port: 53 } },
    dns: { query: 'api.test', type: 'A', rcode: 0, addresses: [], ...dns },
  };
}

test('both verdicts of a connection are one flow, also if other CPUs report between them', () => {
  const { send, flows } = open();
  send(egress({ rule: 1 }), egress({ rule: 2, sourcePort: 1 }), ingress({ rule: 3 }));
  send(ingress({ rule: 4, sourcePort: 1 }), sampleEvent({ type: EventType.EVENT_TRACE }));
  assert.deepEqual(
    flows.map((flow) => [flow.node, flow.direction, flow.egress?.rule, flow.rule]),
    [
      ['one', 'ingress', 1, 3],
      ['one', 'ingress', 2, 4],
    ],
  );
});

test('a connection with one end on this host is recorded at once', () => {
  const { send, kinds } = open();
  send(egress({ destinationEndpoint: 0 }), ingress({ sourceEndpoint: 0, reason: 133, audit: 1 }));
  assert.deepEqual(kinds(), ['policy-verdict allowed', 'policy-verdict audited']);
});

test('a denied packet and a denied request are one flow each', () => {
  const { send, kinds, flows, recorder } = open();
  send(egress({ reason: 133, audit: 1 }), ingress({ reason: 133 }), sampleEvent());
  send(sampleRequest({ verdict: 'denied' }));
  recorder.tick();
  recorder.tick();
  assert.deepEqual(kinds(), ['drop dropped', 'l7 denied']);
  assert.equal(flows[0]?.egress?.verdict, 'audited');
});

test('a new decision on an open connection is a flow only if it drops a packet', () => {
  const { send, kinds } = open();
  const again = [
    { tcpFlags: 0x10 },
    { ctState: CtState.CT_REPLY },
    { protocol: 17, ctState: CtState.CT_ESTABLISHED },
  ];
  for (const change of again) send(egress(change), ingress(change));
  send(sampleEvent({ tcpFlags: 0x10 }));
  assert.deepEqual(kinds(), ['drop dropped']);
});

test("records the client's verdict if that of the server was lost, and counts lost events", () => {
  const { send, kinds, recorder, monitor, log } = open();
  send(egress());
  monitor.lost(1);
  recorder.tick();
  assert.deepEqual(kinds(), []);
  recorder.tick();
  assert.deepEqual([kinds(), log.lost], [['policy-verdict allowed'], 1]);
});

test('a query is a flow with its answer, and a refused one is only a drop', () => {
  const { send, monitor, flows } = open();
  monitor.publishDns(query({ addresses: ['203.0.113.10'] }));
  const refusal = { reason: DropReason.DROP_DNS_NAME, dnsName: 'no.test', protocol: 17, destinationPort: 53 };
  send(sampleEvent(refusal));
  monitor.publishDns(query({ query: 'no.test', rcode: 5 }));
  monitor.publishDns(query({ query: 'a b', rcode: 3 }));
  assert.deepEqual(
    flows.map(({ type, source, summary }) => `${type} ${source.containerName} ${summary}`),
    [
      'dns client 10.210.0.4:4242 -> 192.0.2.53:53 A api.test => 203.0.113.10',
      'drop client 10.210.0.4:4242 -> 10.210.0.2:53 udp no.test',
      String.raw`dns client 10.210.0.4:4242 -> 192.0.2.53:53 A a\x20b => NXDOMAIN`,
    ],
  );
});

test('flows share their names as long as nothing about them changes', async () => {
  const web = { name: 'web', identity: 264, labels: [] };
  const { send, flows } = open({ ...sampleNames, container: () => web });
  send(ingress());
  await setImmediate();
  send(ingress({ sourcePort: 1 }));
  await setImmediate();
  web.name = 'renamed';
  send(ingress(), ingress({ protocol: 1 }), ingress());
  assert.equal(flows[0]?.destination, flows[1]?.destination);
  assert.deepEqual(
    flows.map(({ destination }) => `${destination.containerName} ${destination.port}`),
    ['web 80', 'web 80', 'renamed 80', 'renamed undefined', 'renamed 80'],
  );
});

/** Returns events that are the sample, or differ from it in one field. */
function variantsOf<E>(sample: E, others: { [K in keyof E]-?: E[K][] }): fc.Arbitrary<E[]> {
  const changed = Object.entries<unknown[]>(others).flatMap(([key, values]) =>
    values.map((value) => ({ ...sample, [key]: value })),
  );
  const all = [sample, sample, ...changed];
  return fc.shuffledSubarray(all, { minLength: 2, maxLength: 12 });
}

async function expectOwnFlows<E extends FlowEvent | RequestEvent>(
  events: fc.Arbitrary<E[]>,
  flowOf: (event: E) => api.Flow,
): Promise<void> {
  const property = fc.property(events, (batch) => {
    const { send, log } = open();
    send(...batch);
    assert.deepEqual(
      batch.map((_, at) => log.at(at)),
      batch.map((event) => ({ ...flowOf(event), node: 'one' })),
    );
  });
  await fc.assert(property, { numRuns: sized(60, 300) });
}

const OTHER_ENDS = {
  ...{
    source: ['10.210.0.5'],
    sourcePort: [1],
    sourceEndpoint: [0],
    sourceIdentity: [2],
    rule: [1],
    revision: [4],
  },
  ...{
    destination: ['198.51.100.7'],
    destinationPort: [81],
    destinationEndpoint: [0],
    destinationIdentity: [2],
  },
};

test('a packet keeps all its own values among similar ones', async () => {
  for (const protocol of [6, 1]) {
    const events = variantsOf(sampleEvent({ protocol, pid: 7, command: 'curl' }), {
      ...{
        ...OTHER_ENDS,
        time: [5n],
        type: [],
        reason: [181],
        direction: [2],
        match: [1],
        ifindex: [8],
        audit: [1],
      },
      ...{
        length: [60],
        service: ['10.210.0.20'],
        protocol: [17],
        tcpFlags: [16],
        ctState: [CtState.CT_REPLY],
      },
      ...{
        icmpType: [8],
        icmpCode: [1],
        encrypted: [1],
        proxied: [1],
        pid: [8],
        command: ['wget'],
        dnsName: ['api.test'],
        blockList: ['ads'],
        searchDomain: ['test'],
        domain: ['a.test'],
      },
    });
    await expectOwnFlows(events, (event) => enrich(event, sampleNames));
  }
});

test('a request keeps all its own values among similar ones', async () => {
  const http = { kind: 'http' as const, method: 'GET', path: '/public/a', host: 'web', headers: [] };
  const kafka = { kind: 'kafka' as const, apiKey: 0, apiVersion: 9, clientID: 'app', topics: ['in'] };
  const request: RequestEvent['request'][] = [
    ...[{ method: 'PUT' }, { path: '/b' }, { host: 'db' }, { headers: [['a', 'b'] as const] }].map((own) => ({
      ...http,
      ...own,
    })),
    ...[{}, { apiKey: 1 }, { apiVersion: 8 }, { clientID: 'b' }, { topics: ['out'] }].map((own) => ({
      ...kafka,
      ...own,
    })),
    ...['a.test', 'b.test'].map((serverName) => ({ kind: 'tls' as const, serverName })),
  ];
  const events = variantsOf(sampleRequest({ status: 200, latencyMs: 2, secrets: ['key'] }), {
    ...{
      ...OTHER_ENDS,
      request,
      time: [7],
      reason: ['failed'],
      protocol: ['gRPC'],
      serverName: ['web.test'],
    },
    ...{ status: [404], latencyMs: [0.25, undefined], secrets: [['other'], undefined], mismatches: [['x']] },
    verdict: ['denied'],
    direction: ['egress'],
  });
  await expectOwnFlows(events, (event) => requestFlow(event, sampleNames));
});

test('a flow that is read late has the names of its own time', () => {
  const names = { ...sampleNames };
  const { send, log } = open(names);
  send(ingress({ rule: 1 }), ingress({ rule: 1, sourcePort: 1 }), sampleRequest());
  Object.assign(names, {
    container: () => undefined,
    identityLabels: () => [],
    ruleLabels: () => [],
    wallTime: () => 0n,
  });
  assert.deepEqual(log.at(0), { ...enrich(ingress({ rule: 1 }), sampleNames), node: 'one' });
  assert.deepEqual([log.at(1)?.source.containerName, log.at(2)?.source.containerName], ['client', 'client']);
});

test('a connection has the name that its client has resolved earlier in the same batch', () => {
  let resolved: string[] = [];
  const { send, monitor, flows } = open({ ...sampleNames, dnsNames: () => resolved });
  const outgoing = egress({ destination: '203.0.113.10', destinationEndpoint: 0 });
  send(outgoing);
  resolved = ['api.test'];
  monitor.publishDns(query({ addresses: ['203.0.113.10'] }));
  send(outgoing);
  assert.deepEqual(
    [flows[0]?.destination.dnsNames, flows[2]?.destination.dnsNames],
    [undefined, ['api.test']],
  );
});

test('an entry that denies a name on one port is named only in the flows of that port', () => {
  const proxyDenial = (_identity: number, _name: string, port: number) => (port === 443 ? ['entry'] : []);
  const { send, flows } = open({ ...sampleNames, dnsNames: () => ['api.test'], proxyDenial });
  const direction = PolicyDirection.DIRECTION_EGRESS;
  send(...[22, 443, 80, 23, 443].map((destinationPort) => sampleEvent({ direction, destinationPort })));
  assert.deepEqual(
    flows.map(({ ruleLabels }) => ruleLabels.join()),
    ['', 'entry', '', '', 'entry'],
  );
});
