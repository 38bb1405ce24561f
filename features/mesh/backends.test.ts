import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PeerPort } from '../../network/service/index.ts';
import { PeerBackends } from './backends.ts';
import { addressOf } from './peer.test-support.ts';

/** With so many clusters, each may have four ports, and four backends over all of them. */
const CROWD = 512;

function open(clusters: number) {
  const written = new Map<string, readonly PeerPort[]>();
  const backends = new PeerBackends({ cluster: 'us', write: ({ name }, ports) => written.set(name, ports) });
  backends.review(clusters);
  const set = (address: string, ports?: string, state = 'healthy'): void => {
    const container = { cluster: 'us', node: 'one', name: address, network: 'app', labels: [] };
    const candidate = {
      container: { ...container, backend: { ports, state } },
      networkId: 'app',
      isLost: false,
    };
    backends.set(address, ports === undefined ? undefined : candidate);
  };
  /** Returns the services that a flush writes, each with the addresses of its backends. */
  const flush = (): Record<string, string[]> => {
    written.clear();
    backends.flush();
    return Object.fromEntries(
      Array.from(written, ([name, ports]) => [
        name,
        ports.flatMap((port) => port.backends.map(({ address }) => address)),
      ]),
    );
  };
  return { backends, set, flush };
}

const portsOf = (name: string, count: number): string =>
  Array.from({ length: count }, (_, at) => `${name}:${at + 1}`).join();

test('only changed services are written, and one without backends is forgotten', () => {
  const { backends, set, flush } = open(1);
  const [a, b] = [addressOf(1), addressOf(2)];
  set(a, 'web:80');
  set(b, 'db:5432');
  assert.deepEqual([flush(), flush()], [{ web: [a], db: [b] }, {}]);
  set(a);
  assert.deepEqual(flush(), { web: [] });
  set(a);
  assert.deepEqual([flush(), backends.services], [{}, [{ networkId: 'app', name: 'db' }]]);
});

test('a further port shrinks the share of the others, in which healthy backends of both families keep their place', () => {
  const { set, flush } = open(CROWD);
  const [sick, healthy] = [[1, 2].map(addressOf), [3, 4, 5].map(addressOf)];
  for (const address of sick) set(address, 'web:80', 'unhealthy');
  for (const address of [...healthy, 'fd00::1']) set(address, 'web:80');
  assert.deepEqual(flush(), { web: [...healthy, 'fd00::1', ...sick] });
  set(addressOf(9), portsOf('db', 3));
  assert.deepEqual(flush()['web'], [healthy[0], 'fd00::1', sick[0]]);
});

test("beyond a cluster's share of ports, only replicas are taken, until the share grows", () => {
  const { backends, set, flush } = open(CROWD);
  set(addressOf(1), portsOf('web', 4));
  set(addressOf(2), 'db:1');
  assert.match(backends.problem ?? '', /more than 4 ports$/);
  set(addressOf(3), 'mq:1');
  assert.match(backends.problem ?? '', /more than 4 ports \(and 1 more addresses\)$/);
  set(addressOf(3));
  backends.review(2 * CROWD);
  set(addressOf(4), 'web:1');
  assert.match(backends.problem ?? '', /more than \d ports$/);
  backends.review(1);
  assert.deepEqual([Object.keys(flush()), backends.problem], [['web', 'db'], undefined]);
});

test('the limit of ports is for each service, and for each container', () => {
  const { backends, set } = open(1);
  set(addressOf(1), portsOf('web', 31));
  set(addressOf(2), 'web:32, db:1, db:2');
  assert.equal(backends.problem, undefined);
  for (const ports of [`${portsOf('a', 20)},${portsOf('b', 13)}`, `a:1${' '.repeat(4_000)}`]) {
    set(addressOf(3), ports);
    assert.match(backends.problem ?? '', /it declares more than 32 ports$/);
  }
});

test('a container that has left is not taken when there is room again, and a service stays while it has a port', () => {
  const { backends, set, flush } = open(CROWD);
  set(addressOf(1), portsOf('web', 3));
  set(addressOf(2), 'web:4');
  set(addressOf(3), 'db:1');
  for (const number of [3, 2]) set(addressOf(number));
  backends.review(CROWD);
  assert.deepEqual([Object.keys(flush()), backends.services.length], [['web'], 1]);
});

test('a refused container is tried again only when there is more room', (context) => {
  const { backends, set } = open(CROWD);
  set(addressOf(1), portsOf('web', 4));
  set(addressOf(2), 'db:1');
  const tried = context.mock.method(backends, 'set');
  backends.review(CROWD);
  assert.equal(tried.mock.callCount(), 0);
});
