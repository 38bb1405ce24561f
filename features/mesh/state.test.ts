import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { ProbedHost } from '../../cluster/index.ts';
import { HOST_RECORD, US } from './peer.test-support.ts';
import { findOverlaps, type Findings, IDLE_SECONDS, peerState } from './state.ts';

function probe(state: ProbedHost['state'], idleSeconds = 0): ProbedHost {
  return sketchOf<ProbedHost>({ state, reply: { latencyMs: 1.23456, idleSeconds } });
}

/** Returns the state of a cluster whose host `a` answers, and whose host `b` has this result of the probes. */
function stateWith(b: ProbedHost | undefined, change: Partial<Findings> = {}): ReturnType<typeof peerState> {
  return peerState({
    peer: US,
    own: { cluster: 'eu', node: 'here' },
    hosts: new Map([
      ['b', { ...HOST_RECORD, address: '192.0.2.2' }],
      ['a', HOST_RECORD],
    ]),
    probed: (node) => (node === 'a' ? probe('reachable') : b),
    source: { node: 'a' },
    dialFailures: new Map(),
    containers: 2,
    deviceProblem: undefined,
    listenerProblem: undefined,
    problems: [],
    ...change,
  });
}

/** Returns each fault as "HOST PROTOCOL: MESSAGE". */
function faultsWith(...given: Parameters<typeof stateWith>): string {
  const lines = stateWith(...given).faults.map(
    ({ host = '-', port, message }) => `${host} ${port?.protocol ?? '-'}: ${message}`,
  );
  return lines.join('\n');
}

test('a cluster is connected only if all its hosts answer and nothing has a fault', () => {
  const { state, hosts, faults } = stateWith(probe('reachable'));
  assert.deepEqual([state, faults], ['connected', []]);
  assert.deepEqual(hosts[0], { name: 'a', address: '192.0.2.1', isReachable: true, latencyMs: 1.235 });
  assert.deepEqual([stateWith(undefined).state, faultsWith(undefined)], ['partial', '']);
  assert.equal(stateWith(probe('reachable'), { problems: ['a bad record'] }).state, 'partial');
  assert.equal(stateWith(undefined, { probed: () => undefined }).state, 'unreachable');
});

test('a host that does not answer has no latency, and its fault is the reason that it has published, if any', () => {
  const silent = probe('unreachable');
  assert.deepEqual(stateWith(silent).hosts[1], { name: 'b', address: '192.0.2.2', isReachable: false });
  assert.match(faultsWith(silent), /^b UDP: .* does not answer on UDP port 8475.*$/);
  const hosts = new Map([['b', { ...HOST_RECORD, problem: 'no WireGuard' }]]);
  assert.match(faultsWith(silent, { hosts }), /^b UDP: .* cannot use UDP port 8475: no WireGuard$/);
  assert.equal(faultsWith(probe('reachable'), { hosts }), '');
});

test('a host whose kernel answers without an agent is a fault of the TCP port', () => {
  assert.equal(faultsWith(probe('reachable', IDLE_SECONDS - 1)), '');
  assert.match(faultsWith(probe('reachable', IDLE_SECONDS)), /^b TCP: .* has no agent.*$/);
});

test('a host without a device or a listener blames itself, and not the hosts that it cannot reach', () => {
  assert.match(faultsWith(probe('unreachable'), { deviceProblem: 'no module' }), /^- UDP: .*no module$/);
  assert.match(faultsWith(undefined, { listenerProblem: 'in use' }), /^- TCP: .*cannot listen.*in use$/);
});

test('without a source of records, each failed address is a fault, with the name of its host if that is known', () => {
  const dialFailures = new Map([
    ['192.0.2.1', 'rejected'],
    ['192.0.2.9', 'refused'],
  ] as const);
  assert.match(
    faultsWith(undefined, { source: undefined, dialFailures }),
    /^a TCP: .* host a \(192.0.2.1\) .*disconnect us.*keeps the containers.*\n192.0.2.9 TCP: .* host 192.0.2.9 of .*is closed.*$/,
  );
  assert.match(faultsWith(undefined, { source: undefined, hosts: new Map() }), /^- TCP: no host .* 2483$/);
});

test('an etcd of either cluster that does not answer is a fault, with its port if that is known', () => {
  const source = { node: 'a', silentStore: ['192.0.2.1:2379'] };
  assert.deepEqual(stateWith(undefined, { source }).faults[0]?.port, { number: 2379, protocol: 'TCP' });
  const own = { cluster: 'eu', node: 'here', silentStore: [] };
  assert.match(faultsWith(undefined, { own }), /^here -: etcd of cluster eu .*$/);
});

test('only another cluster with a common address overlaps', () => {
  const peers = [US, { name: 'asia', cidr: '10.222.4.0/24' }, { name: 'far', cidr: '10.9.0.0/16' }];
  assert.match(findOverlaps(US, peers).join('\n'), /^its range overlaps that of cluster asia.*$/);
});

test('hosts are listed by name, and a cluster without known hosts has no containers to keep', () => {
  const hosts = new Map(['b', 'c', 'a'].map((name) => [name, HOST_RECORD]));
  assert.deepEqual(
    stateWith(undefined, { hosts }).hosts.map(({ name }) => name),
    ['a', 'b', 'c'],
  );
  assert.match(faultsWith(undefined, { source: undefined }), /^- TCP: no host .* keeps the containers/);
});
