/**
 * Today's code reads the state of 0.3.0 (c8f1c6d2) and 0.4.0 (a89f8675) that an agent shows only with Docker, Kubernetes or
 * running containers, or not at all. The samples' paths below /srv are moved to a temporary folder. Never edit them.
 */
// past the index: no entry exports the readers of this state
import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { openEmbeddedStore, type Store } from '../../base/kvstore/index.ts';
import { withoutRules } from '../../features/adopt/compose/files.ts';
import { ruleDifferences } from '../../features/adopt/differences.ts';
import { PROJECT, SERVICE } from '../../features/adopt/index.ts';
import { type Journal, journalId } from '../../features/adopt/move/journal.ts';
import { textAt } from '../../features/adopt/move/reach.ts';
import { AdoptionRecords } from '../../features/adopt/records.ts';
import { InstalledFiles } from '../../features/cni/install/installed-files.ts';
import { withHostName } from '../../features/kubernetes/daemon-set/host-name.ts';
import { Roster, type RosterState } from '../../features/kubernetes/daemon-set/roster.ts';
import { AllowTable } from '../../features/sandbox/allow/allow-table.ts';
import { Secrets } from '../../features/secrets/secrets.ts';
import { CHECKOUT } from '../lab/host.ts';

const SAMPLES = join(CHECKOUT, 'test/formats');
const sample = (name: string): string => readFileSync(join(SAMPLES, name), 'utf8');
const ON_BRIDGE = /^networks:\n {2}default:\n {4}driver: bridge\n$/m;

/** Calls `read` with a copy of a release's store. */
async function readStore<T>(release: string, read: (store: Store) => Promise<T>): Promise<T> {
  const file = join(temporaryFolder(), 'store.json');
  cpSync(join(SAMPLES, release, 'store'), file);
  cpSync(join(SAMPLES, release, 'store.journal'), `${file}.journal`);
  const store = await openEmbeddedStore({ file, log: silentLog });
  await using _ = { [Symbol.asyncDispose]: () => store.close() };
  return await read(store);
}

const projectFile = (path: string): string => path.replace('/srv', join(SAMPLES, 'a89f8675/projects'));

test('the journal of a move that was killed in 0.4.0 leads back to the bridge', async () => {
  const [move] = await readStore('a89f8675', (store) => new AdoptionRecords(store).moves());
  const journal = JSON.parse(move!.journal) as Journal;
  assert.equal(journalId(journal), move!.id, 'the rollback deletes the record by this ID');
  assert.deepEqual(
    journal.networks.map(({ before, after }) => [before.Name, before.Driver, after.Driver]),
    [['blog_default', 'bridge', 'weir']],
  );
  assert.deepEqual(
    journal.members.map(({ name, state, endpoints, ports }) => [
      name,
      state,
      endpoints['blog_default']?.Aliases?.at(-1),
      ports.map(({ hostPort }) => hostPort),
    ]),
    [['blog_web_1', 'running', 'web', [8081]]],
  );
  const [change] = journal.files;
  assert.match(textAt('before', { ...change!, path: projectFile(change!.path) }) ?? '', ON_BRIDGE);
});

test('the driver and the rules that 0.4.0 has written into a Compose file are found, and can be removed', async () => {
  const [[project], rules] = await readStore('a89f8675', (store) => {
    const records = new AdoptionRecords(store);
    return Promise.all([records.projects(), records.rules()]);
  });
  const running = [{ name: 'shop_web_1', labels: { [PROJECT]: 'shop', [SERVICE]: 'web' } }];
  assert.deepEqual(
    ruleDifferences(rules, running, (path) => readFileSync(projectFile(path), 'utf8')),
    ['the rules for web in /srv/shop/compose.yaml are not in force: run docker compose up -d in /srv/shop'],
  );
  const { path, key } = project!.files[0]!;
  const restored = withoutRules(textAt('after', { path: projectFile(path), before: [key], after: [] }) ?? '');
  assert.match(restored, ON_BRIDGE);
  assert.doesNotMatch(restored, /weir|labels/);
});

test('the allow of a running container of 0.3.0 is read', async () => {
  const records = await readStore('c8f1c6d2', async (store) => {
    const table = new AllowTable(store);
    await table.load();
    return table.all();
  });
  assert.deepEqual(
    records.map(({ containerName, allows }) => [containerName, allows.map(({ rule }) => rule)]),
    [['web', ['192.0.2.9:443']]],
  );
});

test('the secrets of 0.3.0 and 0.4.0 have their values, users, commands and variables', async () => {
  const former = await Secrets.open(join(SAMPLES, 'c8f1c6d2/secrets'));
  assert.deepEqual(
    former.list().map(({ value }) => value),
    Array(5).fill('sample-value'),
  );
  assert.equal(former.require('basic').header?.user, 'sample-user');
  assert.equal(former.require('renewed').renewal?.command, 'echo sample-value');
  const { bindings, variables } = former.require('github');
  assert.deepEqual(
    bindings?.map(({ header }) => [header.template, header.user]),
    [
      ['Bearer {}', undefined],
      ['Basic {}', 'x-access-token'],
    ],
  );
  assert.deepEqual(variables, ['GH_TOKEN', 'GITHUB_TOKEN']);
  const later = await Secrets.open(join(SAMPLES, 'a89f8675/secrets'));
  assert.deepEqual(later.require('bedrock').variables?.slice(0, 2), [
    'AWS_BEARER_TOKEN_BEDROCK',
    'AWS_REGION=eu-west-1',
  ]);
});

test('the configuration that `weir cni install` of 0.3.0 has written is removed with its folders', () => {
  const folder = temporaryFolder();
  const path = join(folder, 'cni/net.d/90-weir-shop.conflist');
  cpSync(join(SAMPLES, 'c8f1c6d2/cni/90-weir-shop.conflist'), path);
  writeFileSync(join(folder, 'cni-files'), sample('c8f1c6d2/cni/cni-files').replaceAll('/srv', folder));
  assert.deepEqual(new InstalledFiles(folder).removeAll(), [`${path} removed`]);
  assert.equal(existsSync(join(folder, 'cni')), false);
});

test("the chart's pod reads the Secrets of 0.3.0 and 0.4.0", async () => {
  const read = (release: string): Promise<RosterState> => {
    const request = async (): Promise<object> => JSON.parse(sample(`${release}/kubernetes/roster.json`));
    return new Roster({ request }, 'kube-system', 'weir').read();
  };
  const common = {
    keeper: 'node1',
    heartbeat: 'sample-heartbeat',
    token: 'sample-token',
    members: new Map([
      ['node1', 'one'],
      ['node2', 'two'],
    ]),
    formers: new Map([['node3', 'three']]),
    version: '1',
  };
  assert.deepEqual(await read('c8f1c6d2'), {
    ...common,
    ...{ cluster: undefined, retired: [], recoverer: undefined, voters: [], dockerHosts: [] },
    ...{ stale: new Map(), copies: new Map() },
  });
  assert.deepEqual(await read('a89f8675'), {
    ...common,
    ...{ cluster: 'third', retired: ['first', 'second'], recoverer: 'node1' },
    ...{ voters: ['one', 'two', 'three'], dockerHosts: ['docker1'], stale: new Map([['node4', 'four']]) },
    copies: new Map([['node2', { revision: 7, source: 'etcd', isLost: true }]]),
  });
});

test("the chart's pod keeps the name of a member of 0.3.0, and the name that 0.4.0 has recorded", () => {
  const flagsWith = (release: string): string[] => {
    const read = (path: string): string => {
      const name = path.replace('/var/lib/weir', release);
      return existsSync(join(SAMPLES, name)) ? sample(name) : '';
    };
    return withHostName('renamed', [], { read, write: () => {} });
  };
  assert.deepEqual(['c8f1c6d2', 'a89f8675'].map(flagsWith), [['--node-name=one'], ['--node-name=node2']]);
});
