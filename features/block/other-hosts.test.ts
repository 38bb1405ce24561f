import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, monotonicClock } from '../../base/core/index.ts';
import { AllLists } from './all-lists.ts';
import { callWith } from './call.test-support.ts';
import { ChangeLog } from './change-log.ts';
import { DomainLists } from './domains/domain-lists.ts';
import { startHost } from './host.test-support.ts';
import { applyChange, type ListChange } from './list-change.ts';
import { OtherHosts } from './other-hosts.ts';
import { blockRoutes } from './routes.ts';
import { SharedChanges } from './shared-changes.ts';

const LOCAL = { allHosts: false };

/** A host with real lists, whose questions are direct calls. */
class Host {
  readonly handlers = new Map<string, (body: never) => unknown>();
  readonly peers = new Map<string, Host>();
  readonly all: AllLists;
  readonly folder: string;
  others!: OtherHosts;
  isCutOff = false;
  onQuestion = (): void => {};
  beforeChange = async (): Promise<void> => {};

  constructor(all: AllLists, folder: string) {
    [this.all, this.folder] = [all, folder];
    this.restart();
  }

  get entries(): string {
    return this.all
      .lists()
      .flatMap(({ name }) => this.all.entries(name).map(({ entry }) => entry))
      .toSorted()
      .join(' ');
  }

  restart(): void {
    const { all, peers, handlers } = this;
    const shared = new SharedChanges(new ChangeLog(this.folder), {
      has: (list) => all.has(list),
      apply: (change, body) => this.beforeChange().then(() => applyChange(all, change, body, () => {})),
    });
    const ask = async (node: string, question: string, body: unknown): Promise<unknown> => {
      const peer = peers.get(node)!;
      if (this.isCutOff || peer.isCutOff) throw new Error('down');
      const answer = peer.handlers.get(question)!(structuredClone(body) as never);
      peer.onQuestion();
      return answer;
    };
    this.others = new OtherHosts(
      {
        get others() {
          return [...peers.keys()];
        },
        ask,
        handle: (question, handler) => void handlers.set(question, handler),
      },
      shared,
    );
  }

  /** Runs a command, by default for all hosts. Resolves to the outcome on the first other host. */
  async run(
    how: ListChange['how'],
    text: string,
    query: ListChange['query'] = {},
    id = 'l',
  ): Promise<api.BlockHostChange | undefined> {
    const routes = blockRoutes(this.all, this.others);
    const call = { ...callWith([], text), id, query: { allHosts: true, ...query } };
    const result =
      how === 'import'
        ? routes.importBlockList!({ ...call, body: () => Buffer.from(text) })
        : routes.editBlockList!({ ...call, body: () => ({ [how]: text.split(' ') }) });
    return (await result).otherHosts?.[0];
  }
}

/** Starts two hosts, of which `b` is cut off. */
async function startCluster(
  context: TestContext,
): Promise<{ a: Host; b: Host; clock: { uptime: number }; addHost: (name: string) => Promise<Host> }> {
  const {
    lists,
    host: { clock },
  } = await startHost(context);
  const hosts = new Map<string, Host>();
  const addHost = async (name: string): Promise<Host> => {
    const host = new Host(new AllLists(lists, await DomainLists.open(temporaryFolder())), temporaryFolder());
    for (const [otherName, other] of hosts) {
      other.peers.set(name, host);
      host.peers.set(otherName, other);
    }
    hosts.set(name, host);
    return host;
  };
  const [a, b] = [await addHost('a'), await addHost('b')];
  b.isCutOff = true;
  return { a, b, clock, addHost };
}

test('a host that was down catches up, and passes the changes on to one that joins', async (context) => {
  const { a, b, addHost } = await startCluster(context);
  await a.run('add', 'other.test', {}, 'other');
  await a.run('import', '*.old.test');
  await a.run('import', '*.a.test\n*.b.test');
  await a.run('add', 'c.test d.test');
  assert.deepEqual(await a.run('delete', 'b.test d.test'), {
    node: 'b',
    state: 'unconfirmed',
    messages: ['down'],
  });
  assert.equal((await a.run('add', 'own.test', LOCAL))?.state, 'unchanged');
  assert.equal(readdirSync(a.folder).length, 2);
  a.restart();
  await a.others.catchUp();
  assert.match(a.others.warnings().join(), /^b has not confirmed .*\(down\)/);
  b.isCutOff = false;
  await a.others.catchUp();
  assert.deepEqual([b.entries, a.others.warnings()], ['a.test c.test other.test', []]);
  a.isCutOff = true;
  b.restart();
  const c = await addHost('c');
  await b.others.catchUp();
  assert.equal(c.entries, b.entries);
});

test('a late change does not undo a newer one', async (context) => {
  const { a, b, clock } = await startCluster(context);
  await b.run('add', 'stale.test');
  clock.uptime += 1;
  await a.run('import', '*.a.test');
  await a.run('delete', 'b.test');
  b.isCutOff = false;
  clock.uptime -= 1;
  await a.run('add', 'b.test');
  for (const host of [b, a]) await host.others.catchUp();
  assert.deepEqual([a.entries, b.entries], ['a.test b.test', 'a.test b.test']);
  assert.deepEqual(b.others.warnings(), []);
});

test('a late entry expires at its original time', async (context) => {
  const { a, b, clock } = await startCluster(context);
  await a.run('add', 'a.test', { seconds: 600 });
  await a.run('add', 'a.test b.test', { seconds: 60 });
  clock.uptime += 100;
  b.isCutOff = false;
  await a.others.catchUp();
  assert.deepEqual([b.entries, b.all.check('a.test').blocked], ['a.test', true]);
  clock.uptime += 510;
  assert.equal(b.all.check('a.test').blocked, false);
});

test("a late import does not remove a host's own entries, and warns until it is repeated", async (context) => {
  const { a, b, clock } = await startCluster(context);
  const [addOwn, replace] = [
    (): Promise<unknown> => b.run('add', 'own.test', LOCAL),
    (): Promise<unknown> => a.run('import', '*.a.test'),
  ];
  for (const steps of [
    [addOwn, replace],
    [replace, addOwn],
  ]) {
    b.isCutOff = true;
    for (const step of steps) {
      clock.uptime += 1;
      await step();
    }
    await a.run('add', 'late.test');
    b.isCutOff = false;
    await a.others.catchUp();
    b.restart();
    assert.match(b.entries, /late.test own.test/);
    assert.match(b.others.warnings().join(), /refused `weir block import.* --list l`.*only here/);
    await replace();
    assert.deepEqual([b.entries, b.others.warnings()], ['a.test', []]);
  }
});

test('a refused change is not tried again, and warns until it is undone', async (context) => {
  const { a, b } = await startCluster(context);
  await a.run('add', 'late.test');
  b.isCutOff = false;
  b.beforeChange = () => Promise.reject(new Error('lock-out'));
  assert.deepEqual((await a.run('add', 'a.test'))?.messages, ['lock-out']);
  b.beforeChange = async () => {};
  await a.others.catchUp();
  assert.deepEqual([b.entries, b.others.warnings().length], ['late.test', 1]);
  await a.run('delete', 'a.test');
  assert.deepEqual(b.others.warnings(), []);
});

test('a change for all hosts is refused with a rollback, and in a full log unless it is an import', async (context) => {
  const { a } = await startCluster(context);
  await assert.rejects(a.run('add', '20.0.0.1', { rollbackSeconds: 60 }), /--rollback does not work/);
  const changes = Array.from({ length: 10_000 }, (_, at) => ({ id: `00${at + 1}`, list: 'l' }));
  writeFileSync(join(a.folder, 'changes.json'), JSON.stringify({ changes }));
  a.restart();
  await assert.rejects(a.run('add', 'a.test'), { code: 'BLOCK_LIST_FULL' });
  await a.run('import', 'a.test');
});

test('a host whose import outlasts a question is asked again until it has finished', async (context) => {
  const { a, b } = await startCluster(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const finished = new Promise<void>((resolve) => void setTimeout(resolve, 14_000));
  let asked = 0;
  b.isCutOff = false;
  b.beforeChange = () => finished;
  b.onQuestion = () => context.mock.timers.tick(++asked < 4 ? 5_000 : 0);
  assert.deepEqual([(await a.run('import', 'a.test'))?.state, asked], ['changed', 4]);
});

test('a host that is up to date is asked again only after a change, after five minutes, or when it returns', async (context) => {
  const { a, b } = await startCluster(context);
  let [now, asked] = [0, 0];
  context.mock.method(monotonicClock, 'now', () => now);
  b.isCutOff = false;
  b.onQuestion = () => void asked++;
  const questions = async (): Promise<number> => {
    asked = 0;
    await Promise.all([a.others.catchUp(), a.others.catchUp()]);
    return asked;
  };
  assert.equal(await questions(), 0);
  await a.run('add', 'a.test');
  assert.deepEqual([await questions(), await questions()], [1, 0]);
  now += 301_000;
  assert.deepEqual([await questions(), await questions()], [1, 0]);
  a.peers.delete('b');
  await questions();
  a.peers.set('b', b);
  assert.equal(await questions(), 1);
  now += 301_000;
  b.isCutOff = true;
  await questions();
  assert.deepEqual(a.others.warnings(), []);
});

test('a host that is busy with an import does not get it a second time', async (context) => {
  const { a, b } = await startCluster(context);
  let [finish, applied] = [(): void => {}, 0];
  b.isCutOff = false;
  const begun = new Promise<void>((onBegun) => {
    b.beforeChange = () => {
      applied++;
      onBegun();
      return new Promise((resolve) => (finish = resolve));
    };
  });
  const importing = a.run('import', 'a.test');
  await begun;
  await a.others.catchUp();
  finish();
  assert.deepEqual([(await importing)?.state, applied, a.others.warnings()], ['changed', 1, []]);
});

test('a local deletion does not keep a late import from a shared list', async (context) => {
  const { a, b, clock } = await startCluster(context);
  b.isCutOff = false;
  await a.run('add', 'a.test b.test');
  b.isCutOff = true;
  await a.run('import', '*.c.test');
  clock.uptime += 1;
  await b.run('delete', 'a.test', LOCAL);
  b.isCutOff = false;
  await a.others.catchUp();
  assert.deepEqual([b.entries, b.others.warnings()], ['c.test', []]);
});

test('a late import does not replace an own list whose only shared change was refused', async (context) => {
  const { a, b, clock } = await startCluster(context);
  await b.run('add', 'own.test', LOCAL);
  for (const text of ['a.test', 'b.test']) {
    clock.uptime += 1;
    b.isCutOff = true;
    await a.run('import', text);
    b.isCutOff = false;
    await a.others.catchUp();
  }
  assert.equal(b.entries, 'own.test');
});

test('only a host with others mentions them, after a local change and about exemptions', async (context) => {
  const { a } = await startCluster(context);
  const outcomes = async (): Promise<unknown[]> => {
    const routes = blockRoutes(a.all, a.others);
    const call = { ...callWith([]), id: 'l', query: { rollbackSeconds: 60 } };
    const { otherHosts } = await routes.editBlockList!({ ...call, body: () => ({ add: ['20.0.0.1'] }) });
    const warnings = await routes.listBlockExemptionWarnings!({
      ...call,
      id: undefined,
      query: {},
      body: () => undefined,
    });
    return [otherHosts?.length, warnings.length];
  };
  assert.deepEqual(await outcomes(), [1, 1]);
  a.peers.clear();
  assert.deepEqual(await outcomes(), [undefined, 0]);
});

test('a host that has not confirmed a change is in the warnings at once, with the reason', async (context) => {
  const { a } = await startCluster(context);
  await a.run('add', 'a.test');
  assert.match(a.others.warnings().join(), /^b has not confirmed .*\(down\)/);
});

test('a host is not up to date if it has missed a change while it was catching up', async (context) => {
  const { a, b } = await startCluster(context);
  await a.run('add', 'a.test');
  b.isCutOff = false;
  b.beforeChange = async () => {
    b.isCutOff = true;
    await a.run('add', 'b.test');
  };
  await a.others.catchUp();
  b.isCutOff = false;
  b.beforeChange = async () => {};
  await a.others.catchUp();
  assert.equal(b.entries, 'a.test b.test');
});

test('a late import does not replace an own list because another list is shared', async (context) => {
  const { a, b, clock } = await startCluster(context);
  await b.run('add', 'own.test', LOCAL);
  clock.uptime += 1;
  await a.run('add', 'other.test', {}, 'other');
  await a.run('import', 'a.test');
  b.isCutOff = false;
  await a.others.catchUp();
  assert.equal(b.entries, 'other.test own.test');
});
