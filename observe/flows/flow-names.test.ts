import assert from 'node:assert/strict';
import test from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { CtState } from '../../bpf/index.ts';
import type { Endpoint } from '../../network/datapath/index.ts';
import { PolicyRevisions } from '../../network/index.ts';
import type { Rule } from '../../policy/index.ts';
import type { FlowEvent } from '../event.ts';
import { toFlowPeer } from '../flow.ts';
import { Monitor } from '../monitor/monitor.ts';
import { sampleEvent } from '../sample.test-support.ts';
import { FlowContainers } from './flow-containers.ts';
import { FlowLog } from './flow-log.ts';
import { flowNames } from './flow-names.ts';
import { FlowRecorder } from './recorder.ts';
import { ResolvedNames } from './resolved-names.ts';

function rules(...names: string[]): Rule[] {
  return names.map((name) => ({ labels: [`name=${name}`], endpointSelector: {} }));
}

const sources = {
  containers: new FlowContainers({
    endpoints: { list: () => [], get: () => undefined },
    remotes: () => new Map(),
    node: 'one',
    nodeAt: () => undefined,
  }),
  identityAt: () => 2,
  resolved: new ResolvedNames(),
  labelsOf: (identity: number) => [`container:id=${identity}`],
  interfaceName: (ifindex: number) => `eth${ifindex}`,
  dnsNames: () => [],
  defaultDeny: () => [],
  proxyDenial: () => [],
  serviceAt: () => undefined,
  isEncrypted: () => false,
  lastOwner: (address: string) =>
    address === '10.210.0.9' ? { id: 'c9', name: 'old', freedAt: 1_000 } : undefined,
};

test('returns the last container of an address that is not in use', () => {
  const names = flowNames(sources, new PolicyRevisions());
  assert.deepEqual(names.lastContainer('10.210.0.9'), { name: 'old', stoppedAt: '1970-01-01T00:00:01.000Z' });
  assert.equal(names.lastContainer('10.210.0.7'), undefined);
});

test('returns the labels of a rule in the revision of its event', () => {
  const revisions = new PolicyRevisions();
  revisions.add(4, 2, rules('a'));
  revisions.add(5, 3, rules('b', 'c'));
  const names = flowNames(sources, revisions);
  assert.deepEqual(names.ruleLabels(1, revisions.revisionOf(4)), ['name=a']);
  assert.deepEqual(names.ruleLabels(2, revisions.revisionOf(5)), ['name=c']);
  assert.deepEqual(names.ruleLabels(0, 3), []);
  assert.deepEqual(names.ruleLabels(9, 3), []);
  assert.equal(names.ruleLog(1, 3), undefined);
  revisions.add(6, 4, [{ endpointSelector: {}, log: { value: 'audit-7' } }]);
  assert.equal(names.ruleLog(1, revisions.revisionOf(6)), 'audit-7');
  assert.equal(names.ruleLog(2, 4), undefined);
});

test('maps a recalculated generation to the revision before it, and an unknown one to 0', () => {
  const revisions = new PolicyRevisions();
  revisions.add(4, 2, rules('a'));
  revisions.add(7, 3, rules('b'));
  assert.deepEqual(
    [3, 4, 6, 7, 9].map((generation) => revisions.revisionOf(generation)),
    [0, 2, 2, 3, 3],
  );
});

test('removes old revisions', () => {
  const revisions = new PolicyRevisions();
  for (let number = 1; number <= 40; number++) revisions.add(number, number, rules(`r${number}`));
  assert.equal(revisions.revisionOf(20), 0);
  assert.deepEqual(revisions.ruleLabels(1, 20), []);
  assert.deepEqual(revisions.ruleLabels(1, revisions.revisionOf(30)), ['name=r30']);
});

test("a client that Docker hides has the name of neither the host nor its address's container", () => {
  const endpoints = [1, 2].map((endpointId) =>
    sketchOf<Endpoint>({
      key: `${endpointId}`,
      endpointId,
      isBridged: true,
      addresses: [`172.18.1.${endpointId}`],
      owner: { containerName: 'web', identity: 300, labels: [] },
    }),
  );
  const containers = new FlowContainers({
    endpoints: { list: () => endpoints, get: (key) => endpoints.find((each) => each.key === key) },
    remotes: () => new Map(),
    node: 'one',
    nodeAt: () => undefined,
  });
  containers.update();
  const identityAt = (address: string): number => {
    assert.notEqual(address, '');
    return address === '172.18.0.1' ? 1 : 2;
  };
  const names = flowNames({ ...sources, containers, identityAt }, new PolicyRevisions());
  const client = (source: string, sourceIdentity = 2, destinationEndpoint = 1): unknown => {
    const peer = toFlowPeer(
      sampleEvent({ source, sourceIdentity, sourceEndpoint: 0, destinationEndpoint }),
      'source',
      names,
    );
    return peer.containerName ?? peer.hidden;
  };
  assert.deepEqual(
    [client('172.18.0.1'), client('172.18.1.2'), client('172.18.1.2', 300)],
    [true, true, 'web'],
  );
  assert.deepEqual(
    [client('172.18.0.1', 1), client('203.0.113.1'), client('172.18.1.2', 2, 9), client('')],
    [undefined, undefined, undefined, undefined],
  );
});

test('a flow has the name that was resolved before its connection, and a request the name that it asks for', () => {
  const owner = { containerId: 'c1', containerName: 'web', identity: 300, labels: [] };
  const endpoint = sketchOf<Endpoint>({
    key: '1',
    endpointId: 1,
    addresses: ['10.0.0.1'],
    owner,
  });
  const endpoints = { list: () => [endpoint], get: () => endpoint };
  const containers = new FlowContainers({
    endpoints,
    remotes: () => new Map(),
    node: 'one',
    nodeAt: () => undefined,
  });
  containers.update();
  const [resolved, log, destination] = [new ResolvedNames(), new FlowLog(), '192.0.2.1'];
  const names = flowNames({ ...sources, containers, resolved }, new PolicyRevisions());
  const recorder = new FlowRecorder({ log, names, node: 'one', revision: () => 0, onQuery: () => undefined });
  const monitor = new Monitor(names, recorder);
  const found: (string | undefined)[] = [];
  log.onFlow.add((kind) => void found.push(kind.destination.dnsNames?.[0]));
  const packet = (
    sourcePort: number,
    time: number,
    ctState: FlowEvent['ctState'] = CtState.CT_NEW,
  ): FlowEvent =>
    sampleEvent({
      sourceEndpoint: 1,
      sourcePort,
      destination,
      destinationEndpoint: 0,
      time: BigInt(time),
      ctState,
    });

  const all = Array.from({ length: 30 }, (_, at) => `f${at}.test`);
  for (const [at, name] of all.entries()) resolved.add('c1', name, [destination], BigInt(10 * at));
  for (const at of all.keys()) monitor.publish(packet(1000 + at, 10 * at + 1));
  assert.deepEqual(found.splice(0), all);

  monitor.publish(packet(1002, 500, CtState.CT_ESTABLISHED));
  for (const host of ['F3.test:80', 'unresolved.test']) {
    const request = { kind: 'http' as const, method: 'GET', path: '/', host, headers: [] };
    monitor.publish({
      ...packet(1003, 0),
      time: 0,
      reason: undefined,
      protocol: undefined,
      request,
      verdict: 'allowed',
      direction: 'egress',
    });
  }
  assert.deepEqual(found, ['f2.test', 'f3.test', 'f29.test']);
});
