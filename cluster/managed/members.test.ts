import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners, monotonicClock, silentLog } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { installEtcd } from './installed-etcd.test-support.ts';
import type { Membership } from './membership.ts';
import type { EtcdMember, Store } from '../../base/kvstore/index.ts';
import { ClusterMembers, Turn } from './members.ts';
import type { ClusterMembersOptions } from './members.ts';

const turn = { take: async () => true, release: async () => {} };

/** Returns a voting member of etcd. */
function memberAt(name: string, address: string): EtcdMember {
  const [peerUrl, clientUrl] = [`https://${address}:2480`, `https://${address}:2479`];
  return { id: name, name, peerUrl, clientUrl, isLearner: false };
}

test('a member of etcd whose host has lost its address leaves etcd after 30 seconds', async ({ mock }) => {
  const etcd = { peers: '', state: 'new' } as const;
  const membership: Membership = { cluster: 'shop', node: 'b', address: '198.51.100.2', urls: [], etcd };
  const calls: string[] = [];
  let isCopy = true;
  const members = new ClusterMembers(
    sketchOf<ClusterMembersOptions>({
      managed: {
        membership,
        start: async () => {},
        peerUrl: ({ address }: Membership) => `https://${address}:2480`,
        setUrls: async () => {},
        retire: async () => void calls.push('retire'),
      },
      etcd: {
        list: async () => [memberAt('a', '198.51.100.1'), memberAt('b', '198.51.100.2')],
        stateOf: () => Promise.reject(new Error('no answer')),
        remove: async (id: string) => void calls.push(`remove ${id}`),
      },
      nodes: {
        ...{ list: () => [], isLost: () => false },
        requireUnique: () => (isCopy ? Promise.reject(new Error('a copy')) : Promise.resolve()),
      },
      turn,
      ...{ urls: ['https://198.51.100.1:2479'], log: silentLog, address: () => '198.51.100.7' },
      move: async (address: string) => void calls.push(`move to ${address}`),
      restart: () => calls.push('restart'),
    }),
  );
  const clock = mock.method(monotonicClock, 'now', () => 1_000);
  await members.update();
  clock.mock.mockImplementation(() => 30_000);
  await members.update();
  assert.deepEqual(calls, []);
  clock.mock.mockImplementation(() => 31_000);
  await assert.rejects(
    members.update(),
    /a copy/,
    'a copy of a host does not remove the member of the original',
  );
  isCopy = false;
  await members.update();
  assert.deepEqual(calls, ['remove b', 'retire', 'move to 198.51.100.7', 'restart']);
});

for (const isTakingOver of [true, false])
  test(`the second of two hosts ${isTakingOver ? 'becomes a member of etcd while it evicts the first' : 'runs no member of etcd'}`, async () => {
    const calls: string[] = [];
    const members = new ClusterMembers(
      sketchOf<ClusterMembersOptions>({
        managed: {
          ...{ isTakingOver, membership: { node: 'b', address: 'b', urls: [] } },
          ...{ start: async () => {}, setUrls: async () => {} },
          peerUrl: ({ address }: Membership) => `https://${address}:2480`,
          becomeMember: async () => void calls.push('start'),
        },
        nodes: { list: () => [{ name: 'b', address: 'b', canStore: true }], isLost: () => false },
        etcd: { list: async () => [memberAt('a', 'a')], add: async () => void calls.push('add') },
        ...{ turn, urls: ['https://a:2479'], log: silentLog, address: () => 'b' },
      }),
    );
    await members.update();
    assert.deepEqual(calls, isTakingOver ? ['add', 'start'] : []);
  });

for (const [condition, { node = 'd', isLost = true, answers = false, obstacle }, expected] of [
  ['its agent and its etcd are gone', {}, ['c']],
  ['only its agent is gone', { answers: true }, []],
  ['its host has just disappeared', { isLost: false }, []],
  ['its own etcd is too old', { obstacle: 'too old' }, []],
  ['another host is the next member', { node: 'e' }, []],
] as [string, { node?: string; isLost?: boolean; answers?: boolean; obstacle?: string }, string[]][])
  test(`a host ${expected.length > 0 ? 'removes' : 'keeps'} a member of etcd if ${condition}`, async () => {
    const removed: string[] = [];
    const members = new ClusterMembers(
      sketchOf<ClusterMembersOptions>({
        managed: {
          ...{
            membership: { node, address: node, urls: [] },
            start: async () => {},
            setUrls: async () => {},
          },
          peerUrl: ({ address }: Membership) => `https://${address}:2480`,
        },
        nodes: {
          list: () => ['a', 'b', 'd', 'e'].map((name) => ({ name, address: name, canStore: true })),
          isLost: () => isLost,
        },
        etcd: {
          list: async () => ['a', 'b', 'c'].map((name) => memberAt(name, name)),
          stateOf: async () => (answers ? {} : Promise.reject(new Error('no answer'))),
          remove: async (id: string) => void removed.push(id),
        },
        ...{ turn, obstacleOf: async () => obstacle },
        ...{ urls: [], log: silentLog, address: () => node, restart: () => {} },
      }),
    );
    await members.update();
    assert.deepEqual(removed, expected);
  });

test('a new member whose etcd ends after each start gives up, so that another host can try', async () => {
  const membership: Membership = {
    cluster: 'shop',
    node: 'b',
    address: 'b',
    urls: [],
    etcd: { peers: '', state: 'existing' },
  };
  let [list, starts] = [[memberAt('a', 'a'), { ...memberAt('b', 'b'), isLearner: true }], 0];
  const members = new ClusterMembers(
    sketchOf<ClusterMembersOptions>({
      managed: {
        ...{ membership, failure: 'incompatible', start: async () => void (membership.etcd && starts++) },
        ...{ retire: async () => void delete membership.etcd, setUrls: async () => {} },
        peerUrl: ({ address }: Membership) => `https://${address}:2480`,
      },
      nodes: { list: () => ['a', 'b', 'c'].map((name) => ({ name, canStore: true })), isLost: () => false },
      etcd: {
        list: async () => list,
        promote: () => Promise.reject(new Error('not in sync')),
        remove: async (id: string) => void (list = list.filter((member) => member.id !== id)),
      },
      ...{ turn, urls: ['https://a:2479'], log: silentLog, address: () => 'b' },
    }),
  );
  for (let round = 0; round < 10; round++) await members.update();
  assert.deepEqual([starts, list.length], [3, 1]);
  assert.equal(members.obstacle, 'its etcd ends after each start: incompatible');
});

for (const [condition, names, role, expected] of [
  ['both others work', 'abc', 'follower', ['remove a', 'retire']],
  ['the others have no leader', 'abc', 'alone', []],
  ['it is the only one', 'a', 'follower', []],
] as const)
  test(`a damaged member of etcd ${expected.length > 0 ? 'leaves' : 'keeps its data'} if ${condition}`, async () => {
    using _ = installEtcd('3.5.37');
    const calls: string[] = [];
    const members = new ClusterMembers(
      sketchOf<ClusterMembersOptions>({
        managed: {
          membership: { node: 'a', address: 'a', urls: [], etcd: {} },
          ...{ isDamaged: true, start: async () => {}, setUrls: async () => {}, keepVersion: async () => {} },
          retire: async () => void calls.push('retire'),
          peerUrl: ({ address }: Membership) => `https://${address}:2480`,
        },
        nodes: { list: () => [], isLost: () => false },
        etcd: {
          list: async () => names.split('').map((name) => memberAt(name, name)),
          stateOf: async () => ({ role, version: '3.5.37' }),
          remove: async (id: string) => void calls.push(`remove ${id}`),
        },
        ...{ turn, urls: [], log: silentLog, address: () => 'a', restart: () => {} },
      }),
    );
    await members.update();
    assert.deepEqual(calls, expected);
  });

test('complete members are listed at every fifth check, and at each one while a host changes or is missing', async () => {
  const membership = { node: 'd', address: 'd', urls: [] };
  const calls = { lists: 0, starts: 0 };
  const nodes = {
    onChange: new Listeners(),
    list: () => ['a', 'b', 'c', 'd'].map((name) => ({ name, address: name })),
    isPresent: (_: string): boolean => true,
    isLost: () => false,
  };
  const members = new ClusterMembers(
    sketchOf<ClusterMembersOptions>({
      managed: {
        ...{ membership, start: async () => void calls.starts++, setUrls: async () => {} },
        peerUrl: ({ address }: Membership) => `https://${address}:2480`,
      },
      etcd: { list: async () => (calls.lists++, ['a', 'b', 'c'].map((name) => memberAt(name, name))) },
      ...{ nodes, turn, urls: [], log: silentLog, address: () => 'd', restart: () => {} },
    }),
  );
  const check = async (times: number): Promise<typeof calls> => {
    calls.lists = calls.starts = 0;
    for (let time = 0; time < times; time++) await members.check();
    return calls;
  };
  assert.deepEqual(await check(7), { lists: 2, starts: 7 });
  nodes.onChange.emit();
  assert.deepEqual(await check(2), { lists: 1, starts: 2 });
  nodes.onChange.emit();
  nodes.isPresent = (name) => name !== 'b';
  assert.deepEqual(await check(3), { lists: 3, starts: 3 });
});

for (const [condition, versions, calls, problem] of [
  ['all have a recent 3.5', ['3.5.37', '3.5.26', '3.6.18'], ['keep 3.5.37', 'take', 'restart'], /^$/],
  ['one has 3.5.16', ['3.5.37', '3.5.16', '3.5.37'], ['keep 3.5.37', 'release'], /install etcd 3\.5\.26 or/],
  ['one does not answer', ['3.5.37', '3.5.37'], ['keep 3.5.37', 'release'], /as soon as all members work/],
] as const)
  test(`a member of etcd ${calls.length > 2 ? 'changes' : 'does not change'} to 3.6 if ${condition}`, async () => {
    using _ = installEtcd('3.6.18');
    const done: string[] = [];
    const list = ['a', 'b', 'c'].map((name) => memberAt(name, name));
    const members = new ClusterMembers(
      sketchOf<ClusterMembersOptions>({
        managed: {
          membership: { node: 'a', address: 'a', urls: [], etcd: {} },
          ...{ start: async () => {}, setUrls: async () => {} },
          keepVersion: async (version: string) => void done.push(`keep ${version}`),
          restartEtcd: async () => void done.push('restart'),
          peerUrl: ({ address }: Membership) => `https://${address}:2480`,
        },
        nodes: { list: () => [], isLost: () => false },
        etcd: {
          list: async () => list,
          stateOf: async (url: string) => {
            const version = versions[list.findIndex(({ clientUrl }) => clientUrl === url)];
            return version ? { role: 'follower', version } : Promise.reject(new Error('no answer'));
          },
        },
        turn: { take: async () => done.push('take') > 0, release: async () => void done.push('release') },
        ...{ urls: [], log: silentLog, address: () => 'a', restart: () => {} },
      }),
    );
    await members.update();
    assert.deepEqual(done, calls);
    assert.match(members.problem ?? '', problem);
  });

test('a new member uses other URLs, without a restart, if the only member that it knows was removed', async () => {
  const calls: string[] = [];
  const gone = (): Promise<never> => Promise.reject(new Error('no answer'));
  const urls = ['https://a:2479'];
  const remaining = [memberAt('b', 'b'), { ...memberAt('c', 'c'), isLearner: true }];
  const members = new ClusterMembers(
    sketchOf<ClusterMembersOptions>({
      managed: {
        membership: { node: 'c', address: 'c', urls: ['https://a:2479'], etcd: {} },
        start: async () => {},
        peerUrl: ({ address }: Membership) => `https://${address}:2480`,
        clientUrl: (address: string) => `https://${address}:2479`,
        setUrls: async (urls: string[]) => void calls.push(urls.join()),
      },
      nodes: { list: () => [{ name: 'b', address: 'b' }], isLost: () => false },
      etcd: { list: gone, promote: gone },
      openAt: async () => ({ list: async () => remaining, close: () => {} }),
      ...{ turn, urls, log: silentLog, address: () => 'c', peers: () => new Map() },
      restart: () => calls.push('restart'),
    }),
  );
  await members.update();
  assert.deepEqual([calls, urls], [['https://b:2479'], ['https://b:2479']]);
});

test('temporary hosts do not make a second host a member of etcd', async () => {
  const hosts = [
    { name: 'a', canStore: true },
    { name: 'b', canStore: true },
    { name: 'c', isTemporary: true as const },
  ];
  const added: string[] = [];
  const members = new ClusterMembers(
    sketchOf<ClusterMembersOptions>({
      managed: {
        ...{
          membership: { node: 'b', address: 'b', urls: [] },
          start: async () => {},
          setUrls: async () => {},
        },
        ...{ becomeMember: async () => {}, peerUrl: ({ address }: Membership) => address },
      },
      nodes: { list: () => hosts, isLost: () => false },
      etcd: { list: async () => [memberAt('a', 'a')], add: async (url: string) => void added.push(url) },
      ...{ turn, urls: [], log: silentLog, address: () => 'b', obstacleOf: async () => undefined },
    }),
  );
  await members.update();
  assert.deepEqual(added, []);
  hosts.push({ name: 'd', canStore: true });
  await members.update();
  assert.deepEqual(added, ['b']);
});

/** Returns the members as the host `node` sees them, among the hosts a, b and c, and the calls that it makes. */
function threeHosts(node: string, lists: EtcdMember[][], { runsEtcd = false, getsLock = true } = {}) {
  const etcd = { peers: '', state: 'existing' } as const;
  const membership: Membership = {
    cluster: 'shop',
    node,
    address: node,
    urls: [],
    ...(runsEtcd && { etcd }),
  };
  const calls: string[] = [];
  const members = new ClusterMembers(
    sketchOf<ClusterMembersOptions>({
      managed: {
        ...{ membership, start: async () => {}, setUrls: async () => {} },
        peerUrl: ({ address }: Membership) => `https://${address}:2480`,
        becomeMember: async () => void (membership.etcd = etcd),
        retire: async () => void calls.push('delete the data'),
      },
      nodes: {
        list: () => ['a', 'b', 'c'].map((name) => ({ name, address: name, canStore: true })),
        isLost: () => false,
      },
      etcd: {
        list: async () => (lists.length > 1 ? lists.shift()! : lists[0]!),
        add: async () => void calls.push('add'),
        promote: () => Promise.reject(new Error('not in sync')),
        update: async (id: string, url: string) => void calls.push(`${id} is at ${url}`),
        stateOf: () => Promise.reject(new Error('no answer')),
      },
      turn: { take: async () => getsLock, release: async () => void calls.push('release') },
      ...{ obstacleOf: async () => undefined, urls: [], log: silentLog, address: () => node },
    }),
  );
  return { members, calls };
}

for (const isLearner of [true, false])
  test(`a member that has moved keeps its data if a ${isLearner ? 'learner' : 'member'} was added meanwhile`, async () => {
    const list = [memberAt('a', 'former'), { ...memberAt('b', 'b'), isLearner }];
    const { members, calls } = threeHosts('a', [list], { runsEtcd: true });
    await members.update();
    assert.equal(calls[0], 'a is at https://a:2480');
  });

for (const [condition, lists, getsLock] of [
  ['another host has the lock', [[memberAt('a', 'a')]], false],
  ['a member has just left', [[memberAt('a', 'a'), memberAt('c', 'c')], [memberAt('a', 'a')]], true],
  ['a member has just moved', [[memberAt('a', 'former')], [memberAt('a', 'a')]], true],
] as [string, EtcdMember[][], boolean][])
  test(`a host does not add itself to etcd if ${condition}`, async () => {
    const { members, calls } = threeHosts('b', lists, { getsLock });
    await members.update();
    assert.deepEqual(calls, ['release']);
  });

test('a new member keeps the lock while it is a learner', async () => {
  const before = [memberAt('a', 'a')];
  const after = [...before, { ...memberAt('b', 'b'), isLearner: true }];
  const { members, calls } = threeHosts('b', [before, before, after]);
  await members.update();
  await members.update();
  assert.deepEqual(calls, ['add']);
});

test('a host keeps the lock while its agent restarts, and loses it when it is lost', async () => {
  let isLost = false;
  const store = sketchOf<Store>({
    get: async () => ({ value: 'a', revision: 1 }),
    compareAndSwap: async () => true,
  });
  const nodes = { isAbsent: () => true, isLost: () => isLost };
  assert.equal(await new Turn(store, nodes, 'b').take(), false);
  isLost = true;
  assert.equal(await new Turn(store, nodes, 'b').take(), true);
});

test('the only member releases the lock while a missing host keeps it from moving', async ({ mock }) => {
  const release = mock.fn(async () => {});
  const members = new ClusterMembers(
    sketchOf<ClusterMembersOptions>({
      managed: {
        membership: { node: 'a', address: 'a', urls: [], etcd: {} },
        ...{ start: async () => {}, setUrls: async () => {} },
        peerUrl: ({ address }: Membership) => `https://${address}:2480`,
      },
      etcd: { list: async () => [memberAt('a', 'a')], stateOf: () => Promise.reject(new Error('no answer')) },
      nodes: { list: () => [], isLost: () => false, isPresent: () => false, requireUnique: async () => {} },
      ...{ peers: () => new Map([['d', { address: 'd' }]]), turn: { ...turn, release } },
      ...{ urls: [], log: silentLog, address: () => '198.51.100.7' },
    }),
  );
  const clock = mock.method(monotonicClock, 'now', () => 1_000);
  await members.update();
  release.mock.resetCalls();
  clock.mock.mockImplementation(() => 31_000);
  await members.update();
  assert.match(members.problem ?? '', /cannot move/);
  assert.equal(release.mock.callCount(), 1);
});
