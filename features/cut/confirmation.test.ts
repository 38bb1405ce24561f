import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { downHost, questionsTo } from '../../cluster/questions.test-support.ts';
import { PolicyRepository } from '../../network/index.ts';
import { BRIDGES_OFF } from '../ps/index.ts';
import { Cuts, type CutSources } from './cuts.ts';

const CALL = { audit: () => {} };

function listed(name: string, state = 'cut', change: object = {}): api.ListedContainer {
  const side = { state } as api.ListedContainer['egress'];
  return sketchOf<api.ListedContainer>({
    name,
    id: '',
    node: 'a',
    isOnWeir: true,
    ingress: side,
    egress: side,
    bypasses: [],
    ...change,
  });
}

/** Returns the host `a` with these containers. The host `b` answers with the same code, and `dead` does not. */
function hostWith(containers: api.ListedContainer[], others: string[] = []) {
  const policy = new PolicyRepository({
    records: memoryStore(),
    target: { apply: () => {}, check: () => {} },
  });
  const steps: string[] = [];
  const list = async () => ({ containers, cuts: [], unavailable: [] });
  const sources: CutSources = {
    config: { nodeName: 'a' },
    policy: Object.assign(policy, { wait: async () => void steps.push('wait') }),
    ps: { list, listHere: list },
    policyLabels: { follow: async () => void steps.push('follow') },
    formerNames: {
      update: async (all) => void steps.push(`remember ${all?.map(({ id }) => id).join()}`),
    },
    audited: (_call, _event, change) => change(),
    questions: questionsTo(
      Object.fromEntries(others.map((node) => [node, node === 'b' ? 'same' : downHost])),
    ),
    connected: () => [
      { id: 'running', name: 'web', node: 'a' },
      { id: '', name: 'far', node: 'dead' },
    ],
    existing: async () => [{ id: 'stopped', name: 'old' }],
    endConnections: () => void steps.push('end'),
  };
  return { cuts: new Cuts(sources), steps };
}

test('each host ends the connections only when its rule selects the container, and remembers the names of its own', async () => {
  const { cuts, steps } = hostWith([listed('web')], ['b']);
  assert.match((await cuts.cut(CALL, ['web'])).notes.join(), /^web is cut off on each of a, a$/);
  assert.deepEqual(
    [...new Set(steps), steps.length],
    ['wait', 'follow', 'end', 'remember running,stopped', 8],
  );
});

test('a dead host keeps only the cuts of its own containers from being confirmed', async () => {
  const { cuts } = hostWith([listed('web'), listed('offline', 'none')], ['dead']);
  const { names, problems } = await cuts.cut(CALL, ['web', 'offline', 'far']);
  assert.deepEqual([names, problems], [['web', 'offline'], ['host dead has not confirmed the cut of far']]);
});

test('the status names a cut container that is open, and neither one in an unknown state nor one without a cut', async () => {
  const bridged = listed('web', 'open', { advice: [BRIDGES_OFF] });
  const { cuts } = hostWith([
    bridged,
    listed('restarting', 'unknown', { isOnWeir: false }),
    listed('free', 'open'),
  ]);
  const { problems } = await cuts.cut(CALL, ['web', 'restarting']);
  assert.match(
    problems.join('\n'),
    /^web on a has a way .*weir bridges on.*\nrestarting on a may have .*remove that/,
  );
  assert.deepEqual(await cuts.differences(), problems.slice(0, 1));
});

test('an undo of several containers takes IDs beside names, and notes those without a cut', async () => {
  const { cuts } = hostWith([listed('web'), listed('db', 'cut', { id: '0123456789abcdef' })]);
  await cuts.cut(CALL, ['web', 'db']);
  const { names, notes } = await cuts.undo(CALL, ['web', '0123456789ab', 'free']);
  assert.deepEqual([names, notes], [['web', 'db'], ['free was not cut']]);
});

test('a refused cut says what would work, and a container behind the gate of a bridge can be cut', async () => {
  const outside = (name: string, change: object) => listed(name, 'open', { isOnWeir: false, ...change });
  const { cuts } = hostWith([
    outside('guest', { networkOf: 'web' }),
    outside('bridged', { advice: [BRIDGES_OFF] }),
    outside('plain', {}),
    outside('waiting', { cutOff: 'a bad label' }),
  ]);
  for (const [name, hint] of Object.entries({
    guest: /^`weir cut web`/,
    bridged: /^first run `weir bridges on`/,
    plain: /^use `docker pause/,
  }))
    await assert.rejects(cuts.cut(CALL, [name]), { code: 'CUT_REFUSED', hint });
  assert.equal((await cuts.cut(CALL, ['waiting'])).revision, 2);
});
