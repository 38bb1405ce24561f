import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { downHost, questionsTo } from '../../cluster/questions.test-support.ts';
import { PolicyRepository } from '../../network/index.ts';
import { cutNames } from '../ps/index.ts';
import { Cuts } from './cuts.ts';

const CALL = { audit: () => {} };
const CUT = { state: 'cut', denials: 0 } as const;
const OPEN = { state: 'open', denials: 0 } as const;
const CONTAINERS = [
  { name: 'web', id: 'db0123456789abcdef' },
  { name: 'vpn', egress: OPEN, bypasses: [{ kind: 'net-admin', message: 'cap-add NET_ADMIN' }] },
  { name: 'guest', isOnWeir: false, networkOf: 'web' },
  { name: 'old', isOnWeir: false },
  { name: 'twin' },
].map(
  (each) =>
    ({
      id: '',
      node: 'a',
      project: '',
      service: '',
      networks: [],
      ports: [],
      isOnWeir: true,
      ingress: CUT,
      egress: CUT,
      bypasses: [],
      ...each,
    }) as api.ListedContainer,
);

/** Returns host a of a cluster whose host b is dead. Both have a container `twin`. */
function host(): { cuts: Cuts; policy: PolicyRepository; ended: string[] } {
  const policy = new PolicyRepository({
    records: memoryStore(),
    target: { apply: () => {}, check: () => {} },
  });
  const list = async (): Promise<api.ContainerList> => ({
    containers: CONTAINERS,
    cuts: [],
    unavailable: [],
  });
  const ended: string[] = [];
  const cuts = new Cuts({
    config: { nodeName: 'a' },
    policy,
    ps: { list, listHere: list },
    policyLabels: { follow: async () => {} },
    formerNames: { update: async () => {} },
    audited: (_call, _event, change) => change(),
    questions: questionsTo({ b: downHost }),
    connected: () => [{ id: '', name: 'twin', node: 'b' }],
    existing: async () => [{ id: '', name: 'stopped' }],
    endConnections: (names) => ended.push(...names),
  });
  return { cuts, policy, ended };
}

test('a cut and its undo can be repeated, by name or ID, without a new revision', async () => {
  const { cuts, policy, ended } = host();
  const notes = ['guest uses the network of web, and is cut off too', 'cannot check host b: no answer'];
  for (const given of ['web', 'db0123456789'])
    assert.deepEqual(await cuts.cut(CALL, [given]), { revision: 2, names: ['web'], problems: [], notes });
  assert.deepEqual(ended, ['web', 'web']);
  assert.deepEqual((await cuts.undo(CALL, ['db0123456789'])).names, ['web']);
  assert.deepEqual((await cuts.undo(CALL, ['web'])).notes, ['web was not cut']);
  assert.deepEqual([policy.revision, policy.rules], [3, []]);
});

test('nothing is cut if one container is unknown, a guest or outside weir', async () => {
  const { cuts, policy } = host();
  for (const name of ['db', '', 'a\nb'])
    await assert.rejects(cuts.cut(CALL, ['web', name]), { code: 'CONTAINER_NOT_FOUND' });
  for (const name of ['guest', 'old'])
    await assert.rejects(cuts.cut(CALL, ['web', name]), { code: 'CUT_REFUSED' });
  assert.deepEqual(policy.rules, []);
});

test('a cut is stored but not confirmed with a way around, a dead host or a stopped container', async () => {
  const { cuts, policy } = host();
  const { names, problems } = await cuts.cut(CALL, ['vpn', 'twin', 'stopped']);
  assert.deepEqual([names, cutNames(policy.rules)], [[], ['stopped', 'twin', 'vpn']]);
  assert.match(problems.join(), /NET_ADMIN.*host b has not confirmed.*not seen running/);
  assert.deepEqual(await cuts.differences(), problems.slice(0, 1));
});

test('a cut is refused while a rollback could take it back', async () => {
  const { cuts, policy } = host();
  await policy.delete('all', { rollbackSeconds: 60 });
  await assert.rejects(cuts.cut(CALL, ['web']), { code: 'POLICY_PENDING' });
});
