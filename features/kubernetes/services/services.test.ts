import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Backend } from '../../../network/datapath/index.ts';
import { endpoint, FACTS, HTTP, service, slice, TestNode } from './services.test-support.ts';

const [HERE, THERE] = [endpoint('10.210.1.2', 'node1'), endpoint('10.210.2.2', 'node2')];
const TERMINATING = { ready: false, serving: true, terminating: true };

function nodeWith(object: object, endpoints: object[] = [HERE, THERE], node = new TestNode()): TestNode {
  node.setServices({ web: object });
  node.setSlices({ 'web-1': slice('web', endpoints) });
  return node;
}

function textOf(
  backends: readonly Pick<Backend, 'address' | 'port' | 'isRemote'>[] | undefined,
): string | undefined {
  return backends
    ?.map(({ address, port, isRemote }) => `${address}:${port}${isRemote ? ' far' : ''}`)
    .join(', ');
}

function withNodePort(nodePort: number, spec: object = {}): object {
  return { type: 'NodePort', ports: [{ ...HTTP, nodePort }], ...spec };
}

test('takes the target port from each slice, and a backend in several slices once', () => {
  const node = nodeWith(service({}), [THERE, endpoint('10.210.1.2', 'node1', { ready: false })]);
  node.setSlices({
    'web-2': slice('web', [HERE]),
    'web-3': slice('web', [endpoint('10.210.1.3', 'node1')], 9090),
  });
  assert.equal(textOf(node.port('web')?.backends), '10.210.1.2:8080, 10.210.1.3:9090, 10.210.2.2:8080 far');
  node.setSlices({ 'web-2': undefined, 'web-3': slice('other', [HERE]) });
  assert.equal(textOf(node.port('web')?.backends), '10.210.2.2:8080 far');
});

test('uses terminating endpoints only in a family without ready ones', () => {
  const node = nodeWith(service({ clusterIPs: ['10.96.0.5', 'fd96:0::5'] }), [
    endpoint('10.210.1.2', 'node1', TERMINATING),
    THERE,
    endpoint('fd10::2', 'node1', TERMINATING),
    endpoint('fd10::3', 'node1', { ...TERMINATING, serving: false }),
  ]);
  assert.deepEqual(node.port('web')?.addresses, ['10.96.0.5', 'fd96::5']);
  assert.equal(textOf(node.port('web')?.backends), '10.210.2.2:8080 far, fd10::2:8080');
});

test('finds the place of backends without a node by their addresses', () => {
  const node = nodeWith(
    service({}),
    ['10.210.1.2', '10.210.2.2', '192.168.1.2'].map((each) => endpoint(each)),
  );
  assert.equal(textOf(node.port('web')?.backends), '10.210.1.2:8080, 10.210.2.2:8080 far, 192.168.1.2:8080');
});

test('ignores headless Services, ExternalName, and Services of another proxy', () => {
  const node = new TestNode();
  node.setServices({
    headless: service({ clusterIPs: ['None'] }),
    name: service({ type: 'ExternalName', clusterIPs: undefined }),
    other: service({}, { labels: { 'service.kubernetes.io/service-proxy-name': 'other' } }),
    labelled: service({}, { labels: { 'service.kubernetes.io/headless': '' } }),
  });
  assert.deepEqual([node.calls, node.services.status().state], [[], 'ok']);
});

test('passes on the timeout of the affinity', () => {
  const spec = { sessionAffinity: 'ClientIP', sessionAffinityConfig: { clientIP: { timeoutSeconds: 60 } } };
  assert.equal(nodeWith(service(spec)).port('web')?.affinitySeconds, 60);
});

test('the two traffic policies restrict their own clients, and terminating pods stay relayed', () => {
  const endpoints = [endpoint('10.210.1.2', 'node1', TERMINATING), THERE];
  const external = nodeWith(service(withNodePort(30080, { externalTrafficPolicy: 'Local' })), endpoints);
  const { backends, outsideBackends, relayed } = external.port('web', '/external') ?? {};
  assert.deepEqual([backends, outsideBackends, relayed].map(textOf), [
    '10.210.2.2:8080 far',
    '10.210.1.2:8080',
    '10.210.1.2:8080',
  ]);
  const internal = nodeWith(service(withNodePort(30080, { internalTrafficPolicy: 'Local' })), [THERE]);
  assert.deepEqual(
    [internal.port('web')?.backends.length, internal.port('web', '/external')?.backends.length],
    [0, 1],
  );
});

test('a host that is no node serves only ClusterIPs, and posts no Events', () => {
  const object = service(withNodePort(30080, { externalIPs: ['198.51.100.1'] }));
  const node = nodeWith(object, [THERE, endpoint('0.0.0.1')], new TestNode({ nodeName: undefined }));
  assert.deepEqual([[...node.ports.keys()], node.events], [['kubernetes/shop/web:80/tcp'], []]);
});

test('a changed slice writes only the ports of its Service', () => {
  const node = nodeWith(service({}));
  node.setServices({ other: service({ clusterIPs: ['10.96.0.6'] }) });
  node.calls.length = 0;
  node.setSlices({ 'web-1': slice('web', [HERE]) });
  node.setServices({ other: undefined });
  assert.deepEqual(node.calls, ['set shop/web:80/tcp', 'remove shop/other:80/tcp']);
});

for (const address of [
  '127.0.0.1',
  '169.254.0.7',
  '100.100.100.200',
  'fd00:ec2::254',
  '::ffff:7f00:1',
  '224.0.0.1',
])
  test(`leaves out the backend ${address}, and reports it`, () => {
    const node = nodeWith(service({ clusterIPs: ['10.96.0.5', 'fd96::5'] }), [HERE, endpoint(address)]);
    assert.equal(textOf(node.port('web')?.backends), '10.210.1.2:8080');
    assert.match(node.services.status().message, /Service shop\/web: endpoint \S+ is left out/);
  });

for (const address of ['192.168.1.1', '192.168.1.2', '10.210.3.3', '172.17.0.2', '127.0.0.53', '169.254.0.7'])
  test(`serves ${address} neither as a ClusterIP nor as an external address`, () => {
    const node = nodeWith(service({ externalIPs: [address, '198.51.100.1'] }));
    node.setServices({ other: service({ clusterIPs: [address] }) });
    assert.deepEqual(node.port('web', '/external')?.external, [{ address: '198.51.100.1', port: 80 }]);
    assert.equal(node.port('other'), undefined);
    assert.match(node.events.at(-1) ?? '', /is not served: it is/);
  });

test("gives up an address that the host's uplink gets later", () => {
  const node = nodeWith(service({}));
  node.services.review({ ...FACTS, host: ['10.96.0.5'], main: ['10.96.0.5'] });
  assert.deepEqual([node.ports.size, node.services.serviceAt('10.96.0.5')], [0, undefined]);
});

test('serves a ClusterIP that hosts have on an interface, unless a process of this one listens on it', () => {
  const node = nodeWith(service({}));
  const served = (): unknown[] => [node.port('web')?.addresses, node.services.status().state];
  node.usedPorts.add(80);
  node.services.review({ ...FACTS, nodes: ['10.96.0.5'] });
  assert.deepEqual(served(), [['10.96.0.5'], 'ok']);
  node.services.review({ ...FACTS, host: ['10.96.0.5'] });
  assert.deepEqual(served(), [undefined, 'ok']);
  node.usedPorts.clear();
  node.services.retry();
  assert.deepEqual(served(), [['10.96.0.5'], 'ok']);
});

test('does not publish containers of other networks', () => {
  const node = nodeWith(service(withNodePort(30080)), [HERE, endpoint('10.210.9.2'), endpoint('172.17.0.2')]);
  assert.equal(textOf(node.port('web', '/external')?.backends), '10.210.1.2:8080');
  assert.match(node.services.status().message, /10\.210\.9\.2 gets no clients from outside/);
});

test('the older Service gets a port of an external address, and the other one after its deletion', () => {
  const node = nodeWith(service({ externalIPs: ['198.51.100.1'] }));
  node.setServices({
    old: service(
      { clusterIPs: ['10.96.0.6'], externalIPs: ['198.51.100.1', '10.96.0.5'] },
      { created: 2020 },
    ),
  });
  assert.deepEqual(node.port('old', '/external')?.external, [{ address: '198.51.100.1', port: 80 }]);
  assert.equal(node.port('web', '/external')?.external, undefined);
  node.setServices({ old: undefined });
  assert.equal(node.port('web', '/external')?.external?.length, 1);
  assert.equal(node.services.status().state, 'ok');
});

test('restricts only the addresses of a load balancer to its source ranges, and skips those of a proxy', () => {
  const ingress = [{ ip: '198.51.100.2' }, { ip: '198.51.100.3', ipMode: 'Proxy' }, { hostname: 'lb.test' }];
  const spec = { type: 'LoadBalancer', externalIPs: ['198.51.100.1', '198.51.100.2'] };
  const node = nodeWith(
    service({ ...spec, loadBalancerSourceRanges: [' 10.1.2.3/8', '010.0.0.0/8'] }, { ingress }),
  );
  assert.deepEqual(node.port('web', '/external')?.external, [
    { address: '198.51.100.1', port: 80 },
    { address: '198.51.100.2', port: 80, sourceRanges: ['10.0.0.0/8'] },
  ]);
  assert.match(node.services.status().message, /"010.0.0.0\/8" admits no client/);
});

test('closes an address whose new source ranges cannot be written', () => {
  const more = { ingress: [{ ip: '198.51.100.2' }] };
  const node = nodeWith(service({ type: 'LoadBalancer' }, more));
  node.isFull = true;
  node.setServices({
    web: service({ type: 'LoadBalancer', loadBalancerSourceRanges: ['10.0.0.0/8'] }, more),
  });
  assert.equal(node.port('web', '/external'), undefined);
  assert.match(node.services.status().message, /the map is full/);
});

test("a load balancer on the node's address gets neither SSH's port nor one that the node uses", () => {
  const ingress = [{ ip: '192.168.1.1' }, { ip: '192.168.1.2' }];
  const node = nodeWith(
    service({ type: 'LoadBalancer', ports: [HTTP, { name: 'git', port: 22 }] }, { ingress }),
  );
  assert.deepEqual(node.port('web', '/external')?.external, [{ address: '192.168.1.1', port: 80 }]);
  assert.equal(node.port('web', '/external', 22)?.external, undefined);
  node.usedPorts.add(80);
  node.services.retry();
  assert.equal(node.port('web', '/external')?.external, undefined);
});

test('a node port in use leaves the other frontends in force, and is tried again', () => {
  const node = new TestNode();
  node.usedPorts.add(30080);
  nodeWith(service(withNodePort(30080, { externalIPs: ['198.51.100.1'] })), [HERE], node);
  const { hostPorts, external, backends } = node.port('web', '/external') ?? {};
  assert.deepEqual([hostPorts, external?.length, backends?.length], [[], 1, 1]);
  assert.deepEqual(node.services.status(), {
    state: 'warning',
    message: '1 Service; Service shop/web: port 30080 is in use',
  });
  node.usedPorts.clear();
  node.services.retry();
  assert.deepEqual([node.port('web', '/external')?.hostPorts, node.services.status().state], [[30080], 'ok']);
});

test('two Services exchange their node ports in one batch', () => {
  const node = new TestNode();
  for (const [one, other] of [
    [30001, 30002],
    [30002, 30001],
  ] as const)
    node.setServices({
      one: service(withNodePort(one)),
      other: service(withNodePort(other, { clusterIPs: ['10.96.0.6'] })),
    });
  assert.deepEqual([node.port('one', '/external')?.hostPorts, node.events], [[30002], []]);
});

test('serves externalIPs only in a trusted namespace, and never the way to the API server', () => {
  const node = nodeWith(service({ externalIPs: ['198.51.100.1', '198.51.100.2'] }));
  node.services.review({ ...FACTS, server: { address: '198.51.100.2', port: 80 } });
  assert.deepEqual(node.port('web', '/external')?.external, [{ address: '198.51.100.1', port: 80 }]);
  node.services.review({ ...FACTS, trustedNamespaces: [] });
  assert.equal(node.port('web', '/external')?.external, undefined);
  assert.match(node.events.at(-1) ?? '', /weir.external-ips=allow/);
});
