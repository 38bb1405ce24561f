/** 5,000 Services of Kubernetes in the real maps and tables. The times and the memory are reported, not checked. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { BalancedPort, Datapath } from '../../network/datapath/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { openDatapath, startDatapath } from './datapath-rig.ts';
import { scratchBpffs } from './scratch.ts';

enterOwnNamespace();
setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

const SERVICES = 5000;
const OPTIONS = { mapSizes: { weir_service: 65_536, weir_backend: 262_144 } };

/** Two ports with three backends each. Every tenth Service has node ports and an external address. */
function portsOf(index: number, backendPort = 8080): BalancedPort[] {
  const at = (network: number): string => `10.${network}.${index >> 8}.${index & 255}`;
  return [80, 443].flatMap((port, offset): BalancedPort[] => {
    const backends = [241, 242, 243].map((each) => ({ address: at(each), port: backendPort, weight: 1 }));
    const key = `kubernetes/default/service-${index}:${port}/tcp`;
    const own: BalancedPort = {
      key,
      protocol: 'tcp',
      addresses: [at(96)],
      port,
      hostPorts: [],
      affinitySeconds: 0,
      backends,
      isKubernetes: true,
    };
    const hostPorts = [30_000 + index / 5 + offset];
    const exposed = {
      ...own,
      key: `${key}/external`,
      addresses: [],
      hostPorts,
      external: [{ address: at(97), port }],
    };
    return index % 10 === 0 ? [own, exposed] : [own];
  });
}

/** Returns milliseconds of CPU time. */
function cpuOf(task: () => void): number {
  const before = process.cpuUsage();
  task();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

function fill({ balancer }: Datapath, from: number, to: number): number {
  return cpuOf(() => {
    for (let index = from; index < to; index++) for (const port of portsOf(index)) balancer.set(port);
  });
}

/** Returns the time for changing the backends of one port: 0 is a ClusterIP, 1 a node port. */
function changeMs({ balancer }: Datapath, which: 0 | 1): string {
  const all = cpuOf(() => {
    for (let left = 200; left >= 0; left--) balancer.set(portsOf(0, 8080 + left)[which]!);
  });
  return (all / 201).toFixed(2);
}

function heapMb(): number {
  collect();
  return process.memoryUsage().heapUsed / 2 ** 20;
}

function expectAll({ object, hostRouting }: Datapath): void {
  assert.equal(hostRouting.update().problem, undefined);
  assert.equal(object.maps.service.map.count(), 10_000 + 3000);
  assert.equal(object.maps.backend.map.count(), 2 * 33_000);
  const table = execFileSync('nft', ['list', 'table', 'ip', 'weir'], { encoding: 'utf8' });
  assert.equal(table.match(/ : 10\.24\d\.\d+\.\d+ \. 8080\b/g)?.length, 2 * 3000);
}

test('5,000 Services fit, and a later process takes them over', async (context) => {
  using bpffs = scratchBpffs();
  const first = await startDatapath(bpffs.path, OPTIONS);
  const empty = heapMb();
  let count = 0;
  for (const next of [10, 1000, SERVICES]) {
    const each = (fill(first, count, next) / (next - count)).toFixed(2);
    const changes = `${changeMs(first, 0)} ms for a ClusterIP, ${changeMs(first, 1)} ms for a node port`;
    context.diagnostic(
      `${next} Services: ${each} ms to add one; a change ${changes}; ${(heapMb() - empty).toFixed(1)} MB`,
    );
    count = next;
  }
  expectAll(first);
  await first.close();
  const second = openDatapath(bpffs.path, OPTIONS);
  await second.start();
  const [early, late] = [fill(second, 0, 1000), fill(second, 1000, SERVICES)];
  const started = process.cpuUsage();
  await second.commit();
  const { user, system } = process.cpuUsage(started);
  const times = [early, late, (user + system) / 1000].map(Math.round);
  context.diagnostic(`restore of the first 1,000, of the other 4,000, and commit: ${times.join(', ')} ms`);
  expectAll(second);
  for (const { key } of second.balancer.list()) second.balancer.remove(key);
  assert.equal(second.object.maps.backend.map.count(), 0);
  assert.doesNotMatch(execFileSync('nft', ['list', 'ruleset'], { encoding: 'utf8' }), /10\.(97|24\d)\./);
  await second.close();
});
