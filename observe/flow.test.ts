import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../base/core/random.test-support.ts';
import { CtState, DropReason, PolicyDirection } from '../bpf/index.ts';
import { enrich } from './flow.ts';
import { sampleEvent, sampleNames } from './sample.test-support.ts';

test('a drop has source, destination, port and reason', () => {
  assert.deepEqual(enrich(sampleEvent(), sampleNames), {
    time: '1970-01-01T00:01:00.000001000Z',
    type: 'drop',
    verdict: 'dropped',
    reason: 'Policy denied',
    reasonCode: 133,
    direction: 'ingress',
    source: {
      ip: '10.210.0.4',
      port: 4242,
      identity: 261,
      labels: ['container:id=261'],
      endpointId: 4,
      containerName: 'client',
    },
    destination: {
      ip: '10.210.0.2',
      port: 80,
      identity: 264,
      labels: ['container:id=264'],
      endpointId: 12,
      containerName: 'web',
    },
    protocol: 'TCP',
    tcpFlags: ['SYN'],
    ctState: 'new',
    rule: 0,
    ruleLabels: [],
    policyRevision: 3,
    length: 74,
    interface: 'weir7',
    summary: '10.210.0.4:4242 -> 10.210.0.2:80 tcp SYN',
  });
});

test('a drop at an unused address contains the last container with this address, not the world', () => {
  const change = { reason: 151, destinationIdentity: 2, destinationEndpoint: 0 };
  const unused = { port: 80, identity: 2, labels: [] };
  assert.deepEqual(enrich(sampleEvent({ ...change, destination: '10.210.0.9' }), sampleNames).destination, {
    ip: '10.210.0.9',
    ...unused,
    lastContainer: { name: 'old', stoppedAt: '2026-01-01T00:00:00.000Z' },
  });
  const never = enrich(sampleEvent({ ...change, destination: '10.210.0.8' }), sampleNames).destination;
  assert.deepEqual(never, { ip: '10.210.0.8', ...unused });
});

for (const { name, change, want } of [
  {
    name: 'an allowed verdict has the match and the rule',
    change: { type: 5, reason: 0, match: 2, rule: 2 },
    want: {
      type: 'policy-verdict',
      verdict: 'allowed',
      reason: 'L3-L4',
      reasonCode: 0,
      ruleLabels: ['container:rule=2', 'container:revision=3'],
    },
  },
  {
    name: 'a verdict carries the log text of its rule',
    change: { type: 5, reason: 0, match: 2, rule: 9 },
    want: { rule: 9, policyLog: 'ticket 9' },
  },
  {
    name: 'a connection that goes to a proxy is marked',
    change: { proxied: 1 },
    want: { proxied: true },
  },
  {
    name: 'an event on an encrypted path is marked',
    change: { encrypted: 1 },
    want: { encrypted: true },
  },
  {
    name: 'a denied verdict carries the drop reason',
    change: { type: 5, reason: 181 },
    want: { type: 'policy-verdict', verdict: 'denied', reason: 'code 181', reasonCode: 181 },
  },
  {
    name: 'an audited verdict carries the drop reason',
    change: { type: 5, reason: 133, audit: 1 },
    want: { type: 'policy-verdict', verdict: 'audited', reason: 'Policy denied', reasonCode: 133 },
  },
  {
    name: 'a trace has its observation point',
    change: { type: 4, reason: 3, ctState: 2, direction: 2 },
    want: {
      type: 'trace',
      verdict: 'forwarded',
      reason: 'to-stack',
      ctState: 'reply',
      direction: 'egress',
    },
  },
  {
    name: 'a packet that enters the tunnel to another host has a named point too',
    change: { type: 4, reason: 4, ctState: 2, direction: 2 },
    want: {
      type: 'trace',
      verdict: 'forwarded',
      reason: 'to-overlay',
      ctState: 'reply',
      direction: 'egress',
    },
  },
  {
    name: 'an ICMP flow has a message type and no ports',
    change: { protocol: 1, icmpType: 8 },
    want: {
      protocol: 'ICMPv4',
      icmp: { type: 8, code: 0, name: 'EchoRequest' },
      summary: '10.210.0.4 -> 10.210.0.2 icmpv4 EchoRequest',
    },
  },
  {
    name: 'an IPv6 address before a port is in brackets',
    change: { source: 'fd00::4', destination: 'fd00::2', protocol: 17 },
    want: { protocol: 'UDP', summary: '[fd00::4]:4242 -> [fd00::2]:80 udp' },
  },
  {
    name: 'the name of a denied DNS query is at the end',
    change: { protocol: 17, destinationPort: 53, dnsName: 'api.example' },
    want: { dnsName: 'api.example', summary: '10.210.0.4:4242 -> 10.210.0.2:53 udp api.example' },
  },
  {
    name: 'an external address has its DNS names',
    change: { destination: '198.51.100.7', destinationEndpoint: 0 },
    want: {
      destination: {
        ...{ ip: '198.51.100.7', port: 80, identity: 264, labels: ['container:id=264'] },
        dnsNames: ['api.example'],
      },
    },
  },
  {
    name: 'an unknown protocol is shown as its number',
    change: { protocol: 47 },
    want: { protocol: '47', summary: '10.210.0.4 -> 10.210.0.2 47' },
  },
  {
    name: 'TCP flags are listed from SYN to ACK',
    change: { tcpFlags: 0x12 },
    want: { tcpFlags: ['SYN', 'ACK'], summary: '10.210.0.4:4242 -> 10.210.0.2:80 tcp SYN, ACK' },
  },
] as const) {
  test(name, () => {
    const flow = enrich(sampleEvent(change), sampleNames);
    assert.deepEqual({ ...flow, ...want }, flow);
  });
}

test('a peer that is no endpoint of this host has no endpoint number and no container name', () => {
  const { destination } = enrich(
    sampleEvent({ destinationEndpoint: 0, destinationIdentity: 2 }),
    sampleNames,
  );
  assert.deepEqual(destination, { ip: '10.210.0.2', port: 80, identity: 2, labels: ['reserved:world'] });
});

test('enrich accepts any byte in any field of an event', async () => {
  const byte = fc.integer({ min: 0, max: 255 });
  const fields = fc.record({
    type: byte,
    reason: byte,
    direction: byte,
    match: byte,
    protocol: byte,
    tcpFlags: byte,
    ctState: byte,
    icmpType: byte,
    icmpCode: byte,
  });
  await fc.assert(
    fc.property(fields, (change) => {
      const flow = enrich(sampleEvent(change), sampleNames);
      assert.equal(JSON.parse(JSON.stringify(flow)).type, flow.type);
      assert.match(flow.summary, /^\S+ -> \S+ \S/);
    }),
  );
});

test('names the service that has the destination address', () => {
  const { destination } = enrich(
    sampleEvent({ destination: '10.210.0.20', destinationEndpoint: 0 }),
    sampleNames,
  );
  assert.deepEqual([destination.serviceName, destination.containerName], ['shop', undefined]);
});

test('names the service through which a client reaches a container, also for replies', () => {
  const service = '10.210.0.20';
  const request = enrich(sampleEvent({ service }), sampleNames);
  assert.deepEqual([request.source.serviceName, request.destination.serviceName], [undefined, 'shop']);
  const reply = enrich(sampleEvent({ service, ctState: CtState.CT_REPLY }), sampleNames);
  assert.deepEqual([reply.source.serviceName, reply.destination.serviceName], ['shop', undefined]);
});

test('a denial without a rule has the labels that turn on default deny for its direction', () => {
  const names = {
    ...sampleNames,
    defaultDeny: (identity: number, direction: string) => [`${identity} ${direction}`],
  };
  const changes = [
    {},
    { direction: PolicyDirection.DIRECTION_EGRESS, reason: DropReason.DROP_DNS_NAME },
    { reason: DropReason.DROP_STALE_OR_UNROUTABLE },
  ];
  assert.deepEqual(
    changes.map((change) => enrich(sampleEvent(change), names).ruleLabels),
    [['264 ingress'], ['261 egress'], []],
  );
});

test('a denial without a rule names the entry that denies its name and port, because no allow would help', () => {
  const names = {
    ...sampleNames,
    dnsNames: () => ['newest.example', 'older.example'],
    defaultDeny: () => ['default'],
    proxyDenial: (identity: number, name: string, port: number) =>
      port === 81 ? [] : [`${identity} ${name}:${port}`],
  };
  const direction = PolicyDirection.DIRECTION_EGRESS;
  const changes = [
    { direction, destinationPort: 80 },
    { direction, destinationPort: 53, reason: DropReason.DROP_DNS_NAME, dnsName: 'asked.example' },
    { direction, destinationPort: 81 },
    { direction, destinationPort: 80, protocol: 17 },
    { destinationPort: 80 },
  ];
  assert.deepEqual(
    changes.flatMap((change) => enrich(sampleEvent(change), names).ruleLabels),
    ['261 newest.example:80', '261 asked.example:443', 'default', 'default', 'default'],
  );
});
