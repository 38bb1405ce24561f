import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../base/index.ts';
import { CtState, DropReason, EventType, PolicyDirection } from '../../bpf/index.ts';
import type { DnsEvent, FlowEvent } from '../event.ts';
import { Monitor } from '../monitor/monitor.ts';
import { sampleEvent, sampleNames, sampleRequest } from '../sample.test-support.ts';
import { FlowLog } from './flow-log.ts';
import { FlowRecorder } from './recorder.ts';

function open(names = sampleNames) {
  const log = new FlowLog();
  const flows: api.Flow[] = [];
  log.onFlow.add((flow) => void flows.push(flow));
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

test('flows share their destination as long as nothing about it changes', () => {
  const web = { name: 'web', identity: 264, labels: [] };
  const { send, flows } = open({ ...sampleNames, container: () => web });
  send(ingress(), ingress({ sourcePort: 1 }));
  web.name = 'renamed';
  send(ingress(), ingress({ protocol: 1 }), ingress());
  assert.equal(flows[0]?.destination, flows[1]?.destination);
  assert.deepEqual(
    flows.map(({ destination }) => `${destination.containerName} ${destination.port}`),
    ['web 80', 'web 80', 'renamed 80', 'renamed undefined', 'renamed 80'],
  );
});
