/** The history in an agent: its tasks, and its answer for the whole cluster. */
import assert from 'node:assert/strict';
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { dirname } from 'node:path';
import test, { type TestContext } from 'node:test';
import { type api, Listeners, silentLog, type TaskOptions } from '../../base/core/index.ts';
import { downHost, questionsTo } from '../../cluster/questions.test-support.ts';
import { packetKind } from '../flow.ts';
import { type FlowKind, type Occurrence, occurrenceAt } from '../occurrence.ts';
import { sampleEvent, sampleNames } from '../sample.test-support.ts';
import type { Traffic } from './edge-counter.ts';
import { Host, named } from './history.test-support.ts';
import { followContainerNames, historySubsystem } from './subsystem.ts';

const COUNTS = { isAudited: false, opened: 1, accepted: 1, refused: 0, sent: 0, received: 0 };
const OPEN = { ...named('client'), peer: 'a.example', direction: 'egress', protocol: 6, port: 443 } as const;

function fakeDatapath() {
  const state = { counts: [] as Traffic[], missed: 0, missing: 0, local: ['a'], remote: [] as string[][] };
  const traffic = {
    missed: () => state.missed,
    take: () => ((state.missed += state.missing), state.counts.splice(0)),
  };
  const datapath = {
    endpoints: { list: () => state.local.map((containerName) => ({ owner: { containerName } })) },
    overlay: {
      onChange: new Listeners(),
      list: () => state.remote.map(([name, ...labels]) => ({ name, labels })),
    },
  };
  return { state, datapath, traffic };
}

/** Returns a folder for the history. Until the test ends, the clock advances by a millisecond at each reading. */
function newHost(t: TestContext): Host {
  const host = new Host();
  t.mock.method(Date, 'now', () => host.now++);
  return host;
}

/** Opens the subsystem on the host `one`. The host `two` has the same totals, and `three` does not answer. */
async function open(t: TestContext, host = newHost(t)) {
  const { state, datapath, traffic } = fakeDatapath();
  const tasks = new Map<string, TaskOptions>();
  const [onFlow, onBatch, onVerdictsNeeded] = [
    new Listeners<[FlowKind, Occurrence]>(),
    new Listeners(),
    new Listeners(),
  ];
  const nodes = [
    { name: 'three', address: '192.0.2.3' },
    { name: 'two', address: '192.0.2.2' },
  ];
  const connections = host.newConnections();
  const subsystem = await historySubsystem.open({
    config: { stateDir: dirname(host.folder), historyDays: 30, historySize: 100, nodeName: 'one' },
    connections,
    datapath,
    traffic,
    namer: {
      value: {
        withNames: () => (seen: unknown) => [seen],
        listOpen: async () => [{ ...OPEN, lastSeen: 1e13 }],
      },
    },
    monitor: { names: sampleNames, onBatch, onVerdictsNeeded },
    cluster: { nodes: { list: () => nodes } },
    flowLog: { onFlow },
    questions: questionsTo({ two: 'same', three: downHost }),
    supervisor: {
      start: (task: TaskOptions) => (
        tasks.set(task.name, task),
        { stop: async () => tasks.delete(task.name) }
      ),
    },
    log: silentLog,
  } as never);
  await subsystem.restore?.();
  const run = async (name: string) => tasks.get(name)!.run(new AbortController().signal, () => {});
  const call = async (route: 'getHistory' | 'getActivity'): Promise<unknown> => {
    const response = new ServerResponse(new IncomingMessage(new Socket()));
    const { mock } = t.mock.method(response, 'write');
    await subsystem.routes![route]!({ query: { name: 'client', seconds: 60 }, response } as never);
    return JSON.parse(mock.calls.map((write) => String(write.arguments[0])).join(''));
  };
  const ask = () => call('getHistory') as Promise<api.History>;
  const connect = (): number => state.counts.push({ ...sampleEvent(), ...COUNTS });
  return { subsystem, state, tasks, onFlow, onBatch, onVerdictsNeeded, connections, run, call, ask, connect };
}

test('the answer joins the hosts that answer, and names the others', async (t) => {
  const { onFlow, ask } = await open(t);
  const destination = { ip: '192.0.2.2', identity: 6, labels: ['reserved:remote-node'] };
  onFlow.emit({ ...packetKind(sampleEvent(), sampleNames), destination }, occurrenceAt(Date.now(), 1));
  const { edges, hosts, unavailable } = await ask();
  assert.deepEqual(
    edges.map(({ server, drops }) => [server, drops]),
    [[{ kind: 'host', name: 'two' }, 2]],
  );
  assert.deepEqual(
    [hosts.map(({ node }) => node), unavailable],
    [['one', 'two'], [{ node: 'three', reason: 'no answer' }]],
  );
});

test('the activity of a container has the edges and hosts of the history', async (t) => {
  const { call, ask, connect } = await open(t);
  connect();
  const { edges, points, hosts, unavailable } = (await call('getActivity')) as api.Activity;
  const all = await ask();
  assert.deepEqual(edges, [{ ...all.edges[0], firstSeen: edges[0]?.firstSeen }]);
  assert.deepEqual([points.length, points.at(-1)?.connections], [60, 2]);
  assert.deepEqual([hosts, unavailable], [all.hosts, all.unavailable]);
});

test('DNS answers are read before new connections are counted, and counts that are missed make a gap', async (t) => {
  const { subsystem, state, onBatch, run, ask, connect } = await open(t);
  let batches = 0;
  onBatch.add(() => void batches++);
  await subsystem.serve?.();
  await run('count traffic');
  connect();
  await run('count traffic');
  assert.deepEqual([batches, (await ask()).hosts[0]?.gaps], [1, []]);
  state.missing = 1;
  assert.equal((await ask()).hosts[0]?.gaps?.[0]?.reason, 'overload');
});

test('totals are saved when they are due, and at the end of an agent that has served', async (t) => {
  const host = newHost(t);
  const savedConnections = async (): Promise<number> => {
    const { edges } = await (await open(t, host)).ask();
    return (edges[0]?.connections ?? 0) / 2;
  };
  const failed = await open(t, host);
  failed.connect();
  await failed.subsystem.close?.();
  assert.equal(await savedConnections(), 0);

  const { subsystem, tasks, run, connect } = await open(t, host);
  await subsystem.serve?.();
  for (const expected of [3, 3]) {
    for (let round = 0; round < 3; round++) {
      connect();
      await run('count traffic');
    }
    await run('save the history');
    assert.equal(await savedConnections(), expected);
  }
  await run('note the open connections');
  await subsystem.close?.();
  assert.deepEqual([await savedConnections(), tasks.size], [6, 0]);
  assert.equal((await open(t, host)).connections.since(0)[0]?.peer, 'a.example');
});

test('the names of running containers are those of this host and of all others, as they are now', () => {
  const { state, datapath } = fakeDatapath();
  const running = followContainerNames({ datapath } as never);
  const found = (): string[] => ['a', 'b', 'c'].filter((name) => running().has(name));
  assert.deepEqual(found(), ['a']);
  [state.local, state.remote] = [['c'], [['b']]];
  datapath.overlay.onChange.emit();
  assert.deepEqual(found(), ['b', 'c']);
});

test('the flows of new connections are requested only for counts that have such connections', async (t) => {
  const { subsystem, state, onVerdictsNeeded, run, connect } = await open(t);
  await subsystem.serve?.();
  const requestsAfterCount = async (): Promise<number> => {
    state.counts.push({ ...sampleEvent(), ...COUNTS, opened: 0 });
    await run('count traffic');
    return onVerdictsNeeded.count;
  };
  assert.equal(await requestsAfterCount(), 0);
  connect();
  assert.equal(await requestsAfterCount(), 1);
});

test('every third count begins a new table', async (t) => {
  const { subsystem, run } = await open(t);
  await subsystem.serve?.();
  const turn = t.mock.method(subsystem.history, 'turn');
  for (let round = 0; round < 6; round++) await run('count traffic');
  assert.equal(turn.mock.callCount(), 2);
});

test("the names of other hosts' containers are read once while they do not change", (t) => {
  const { datapath } = fakeDatapath();
  const [running, list] = [
    followContainerNames({ datapath } as never),
    t.mock.method(datapath.overlay, 'list'),
  ];
  for (const name of ['b', 'c']) running().has(name);
  assert.equal(list.mock.callCount(), 1);
});
