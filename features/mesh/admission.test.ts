import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { downHost, type OtherHost, questionsTo } from '../../cluster/questions.test-support.ts';
import { checkHosts, type HostAnswer, requireDistinct } from './admission.ts';
import type { Registered } from './registry.ts';

const EU = { name: 'eu', cidr: '10.221.0.0/16' };
const US = { name: 'us', cidr: '10.222.0.0/16' };
const PEERS = sketchOf<Registered['peers']>([
  { name: 'af', cidr: '10.224.0.0/16' },
  { name: 'asia', cidr: '10.223.0.0/16' },
]);

/** Checks the host `own` and others. */
function check(own: HostAnswer, others: Record<string, OtherHost>): Promise<string[]> {
  return checkHosts(
    { node: 'own', questions: questionsTo(others), checkQuestion: 'check', check: async () => own },
    { self: EU, peer: US },
  );
}

test('a cluster can connect only with a name and a range that neither this one nor its peers have', () => {
  requireDistinct(US, EU, PEERS);
  for (const [change, code, message] of [
    [{ name: 'eu' }, 'MESH_NAME', 'both clusters have the name eu'],
    [{ name: 'asia' }, 'MESH_NAME', 'cluster eu is connected with a cluster named asia already'],
    [
      { cidr: '10.221.4.0/24' },
      'MESH_OVERLAP',
      'the range 10.221.4.0/24 of cluster us overlaps 10.221.0.0/16 of cluster eu',
    ],
    [
      { cidr: '10.222.0.0/15' },
      'MESH_OVERLAP',
      /overlaps 10.223.0.0\/16 of cluster asia, which is connected with eu$/,
    ],
  ] as const)
    assert.throws(() => requireDistinct({ ...US, ...change }, EU, PEERS), { code, message });
});

test('the check of hosts returns those that do not answer', async () => {
  assert.deepEqual(await check({}, { a: () => ({}), b: downHost, c: () => ({}) }), ['b']);
});

test('a problem of this host or of another one refuses the mesh, and names the host', async () => {
  for (const [answer, code, text] of [
    [
      { clash: { message: 'a project has that name', hint: 'rename it' } },
      'MESH_NAME',
      'a project has that name',
    ],
    [
      { overlap: { cluster: 'us', range: US.cidr, used: 'route 10.0.0.0/8' } },
      'MESH_OVERLAP',
      'overlaps route 10.0.0.0/8',
    ],
    [{ noWireguard: 'wg is not installed' }, 'NO_WIREGUARD', 'wg is not installed'],
  ] as const) {
    await assert.rejects(check(answer, { a: () => ({}) }), {
      code,
      message: new RegExp(`host own of cluster eu.*${text}`),
    });
    await assert.rejects(check({}, { a: () => ({}), b: () => answer }), {
      code,
      message: new RegExp(`host b of cluster eu.*${text}`),
    });
  }
});
