import assert from 'node:assert/strict';
import { existsSync, mkdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, Listeners, type Subsystem } from '../../base/core/index.ts';
import type { SubsystemDefinition } from '../../base/feature/index.ts';
import { Extensions } from '../../network/index.ts';
import type { RequestEvent } from '../../observe/index.ts';
import { compile, parsePolicy, type Rule } from '../../policy/index.ts';
import type { RequestRecord } from './engine.ts';
import { l7Feature, loopbackProxySubsystem, requestsSubsystem } from './feature.ts';
import { LoopbackProxy } from './loopback.ts';
import { isRunning } from '../../base/process/index.ts';
import { idleProcess, ManualSupervisor } from '../../base/process/process.test-support.ts';
import { HTTP, ownerOf, RequestsRig } from './requests.test-support.ts';
import { recordOf } from './interception/slot-completer.test-support.ts';

const GET = { kind: 'http' as const, method: 'GET', host: 'API.example:443', path: '/', headers: [] };
const NAMED = { toFQDNs: [{ matchName: 'a.example' }] };
const PLAIN = { ports: [{ port: '443' }] };
const WITH_HTTP = { ...PLAIN, rules: { http: [{}] } };

/** The inputs have only what the subsystem uses. */
function open(name: string, inputs: object): Promise<Subsystem> | Subsystem {
  const all: SubsystemDefinition[] = [...l7Feature.subsystems, ...requestsSubsystem.needs];
  return all.find((each) => each.name === name)!.open(inputs as never);
}

function ruleWith(...egress: object[]): Rule {
  return parsePolicy(JSON.stringify([{ endpointSelector: {}, egress }]), 'rules.json')[0]!;
}

/** Of the containers, only those with the identities 1 and 300 have rules with DNS names. */
async function openRequests(context: TestContext, settings: object = {}) {
  const rig = new RequestsRig(context);
  const state = { rules: [] as Rule[], warning: undefined as string | undefined, lost: 0 };
  const [events, suggested] = [[] as RequestEvent[], [] as RequestEvent[]];
  const [onApplied, onSettle] = [new Listeners<[], Promise<void>>(), new Listeners<[], Promise<void>>()];
  const applied = new Listeners();
  const gaps: unknown[] = [];
  Object.assign(rig.datapath.enforcement, {
    rules: state.rules,
    compiled: compile([]),
    context: { mode: 'default', groupOf: () => 0 },
    onApplied: applied,
    hasNames: (identity: number) => identity === 1 || identity === 300,
  });
  const subsystem = await open('requests', {
    ...{
      ...rig.sources,
      learnedNames: rig.sources.names,
      datapath: rig.datapath,
      redirect: rig.datapath.redirect,
      log: rig.log,
      supervisor: rig.supervisor,
    },
    config: {
      runDir: rig.folder,
      stateDir: rig.folder,
      proxyThreads: 'auto',
      policyLabels: 'on',
      ...settings,
    },
    notifier: { reportGap: (gap: unknown) => gaps.push(gap) },
    proxyCheck: { engine: { name: 'haproxy', open: rig.http.open }, warningFor: () => state.warning },
    ...{
      policy: { onApplied, revision: 5 },
      onSettle,
      connections: { requests: { add: suggested.push.bind(suggested) } },
    },
    monitor: {
      names: { partyAt: () => ({}) },
      publish: events.push.bind(events),
      lost: (count: number) => (state.lost += count),
    },
  });
  await subsystem.restore?.();
  const start = async (): Promise<void> => {
    state.rules.push(ruleWith({ ...NAMED, toPorts: [WITH_HTTP] }));
    rig.datapath.containers.push({ addresses: [], owner: ownerOf(1) });
    await Promise.all(onApplied.emit());
  };
  const enforce = (...rules: Rule[]): void => {
    Object.assign(rig.datapath.enforcement, { compiled: compile(rules) });
    applied.emit();
  };
  return { gaps, rig, state, enforce, events, suggested, onSettle, subsystem, start };
}

test("the proxy gets the certificates of a container's listed names before they resolve, and follows its rules", async (context) => {
  const { rig, enforce, start } = await openRequests(context);
  const expectedFor = async (matchName: string): Promise<string[]> => {
    enforce(ruleWith({ toFQDNs: [{ matchName }], toPorts: [WITH_HTTP] }));
    await rig.supervisor.tick();
    return [...rig.http.options!.expected!().keys()];
  };
  await start();
  rig.datapath.containers.push({ addresses: [], owner: ownerOf(300) });
  assert.deepEqual(
    [await expectedFor('a.example'), await expectedFor('b.example')],
    [['a.example'], ['b.example']],
  );
});

test('the HTTP proxy starts before any name has resolved if a rule intercepts names and a container has such rules', async (context) => {
  const { rig, state, onSettle } = await openRequests(context);
  const startsWith = async (rules: Rule[], identities: number[]): Promise<boolean> => {
    state.rules.splice(0, Infinity, ...rules);
    const containers = identities.map((identity) => ({ addresses: [], owner: ownerOf(identity) }));
    rig.datapath.containers.splice(0, Infinity, { addresses: [] }, ...containers);
    await Promise.all(onSettle.emit());
    const isStarted = rig.http.state === 'serving';
    state.rules.length = 0;
    const ended = rig.http.child?.ended;
    await rig.after(6_000);
    await ended;
    return isStarted;
  };
  const others = [
    { ...NAMED, toPorts: [PLAIN] },
    { toEntities: ['world'], toPorts: [WITH_HTTP] },
  ];
  const opening = ruleWith(...others, { ...NAMED, toPorts: [{ ports: [{ port: '22' }] }, WITH_HTTP] });
  assert.equal(await startsWith([ruleWith(...others)], [1]), false);
  assert.equal(await startsWith([opening], [2]), false);
  assert.equal(await startsWith([ruleWith(...others), opening], [2, 1]), true);
  assert.equal(
    await startsWith([Object.assign(ruleWith(...others), { secret: { name: 'key', names: [] } })], [1]),
    true,
  );
});

for (const [requestValues, path, proxyThreads, threads] of [
  ['hide', /^\/key\/[^/]{1,20}$/, 'auto', Math.min(availableParallelism(), 16)],
  ['show', /^\/key\/ghp_\w{36}$/, 61, 61],
] as const)
  test(`with request-values ${requestValues}, flows and suggestions get each request, with or without its tokens`, async (context) => {
    const { rig, state, events, suggested, start } = await openRequests(context, {
      requestValues,
      proxyThreads,
    });
    await start();
    rig.http.onRequest.emit(recordOf({ ...GET, path: '/key/ghp_x7Kq2mZp9Rt4Vw8Yb3Nc6Hd1Jf5Lg0SaE2uT' }));
    rig.http.onRequest.emit(recordOf({ kind: 'tls', serverName: 'a.example' }));
    rig.http.onLost.emit(3);
    assert.match(events[0]?.request.kind === 'http' ? events[0].request.path : '', path);
    assert.deepEqual([suggested, events.length, events[0]?.revision, state.lost], [events, 2, 5, 3]);
    assert.deepEqual(
      [rig.http.options?.threads, rig.http.options?.recordsValues],
      [threads, requestValues === 'show'],
    );
  });

test('the status has the warning about the engine unless the proxies have a problem of their own', async (context) => {
  const { rig, state, subsystem, start } = await openRequests(context);
  const status = async (): Promise<string> => {
    const { state, message } = (await subsystem.status!['requests']!()) as api.Component;
    return `${state}: ${message}`;
  };
  await start();
  assert.equal(await status(), 'ok: no rules on requests apply');
  state.warning = 'no TLS';
  assert.equal(await status(), 'warning: no TLS');
  rig.http.problem = 'restarted';
  assert.equal(await status(), 'warning: restarted');
});

test('the synthetic addresses are not masqueraded if there is an upstream proxy', async () => {
  for (const upstreamProxy of [undefined, { host: 'proxy', port: 1 }]) {
    const extensions = new Extensions();
    const config = { proxyEngine: 'haproxy', upstreamProxy, upstreamProxyRange: '198.18.0.0/16' };
    await open('engine of the proxy', { config, extensions });
    assert.deepEqual(
      [extensions.requestProxy.value !== undefined, extensions.nativeCidr.value],
      [true, upstreamProxy ? '198.18.0.0/16' : undefined],
    );
  }
});

test('the audit log has each use of a secret by the time the agent stops, and the metrics count requests', async () => {
  const requests = { onRequest: new Listeners<[RequestRecord]>(), onLost: new Listeners<[number]>() };
  const [supervisor, lostSources, lines] = [
    new ManualSupervisor(),
    new Map<string, () => number>(),
    [] as unknown[],
  ];
  const names = {
    partyAt: () => ({}),
    container: (_: unknown, address: string) => (address === 'a' ? { name: 'running' } : undefined),
    lastContainer: (address: string) => (address === 'b' ? { name: 'ended' } : undefined),
  };
  const write = (_: unknown, change: Record<string, unknown>): unknown =>
    lines.push([change['container'], change['address'], change['requests']]);
  const subsystem = await open('records of requests', {
    requests,
    supervisor,
    lostSources,
    monitor: { names },
    auditLog: { write },
  });
  await subsystem.serve?.();
  const before = JSON.stringify(await subsystem.metrics?.());
  for (const address of 'abcaa')
    requests.onRequest.emit(recordOf(GET, { client: { address, port: 1 }, secrets: ['key'] }));
  requests.onRequest.emit(recordOf(GET));
  requests.onRequest.emit(recordOf({ kind: 'tls', serverName: '' }, { secrets: ['key'] }));
  requests.onLost.emit(3);
  await subsystem.close?.();
  const [once, twice] = [{ 'api.example': 1 }, { 'api.example': 2 }];
  assert.deepEqual(lines, [
    ['running', undefined, once],
    ['ended', undefined, once],
    [undefined, 'c', once],
    ['running', undefined, twice],
  ]);
  assert.deepEqual([lostSources.get('proxy')?.(), supervisor.tasks.size], [3, 0]);
  assert.notEqual(JSON.stringify(await subsystem.metrics?.()), before);
});

test('a clean-up ends all proxies, and a start without upstream-proxy the connector with its credentials', async (context) => {
  const runDir = temporaryFolder();
  const connector = join(runDir, 'proxy/connector');
  mkdirSync(join(runDir, 'proxy'));
  const unused = idleProcess(context, connector);
  await (await open('upstream proxy', { config: { runDir } })).restore?.();
  assert.deepEqual([isRunning(unused.record), existsSync(connector)], [false, false]);
  const processes = [connector, join(runDir, 'proxy/kafka')].map((folder) => idleProcess(context, folder));
  await Promise.resolve(l7Feature.cleanUp?.({ runDir } as never));
  assert.deepEqual(
    processes.map(({ record }) => isRunning(record)),
    [false, false],
  );
});

test('only HAProxy checks requests to localhost, and the end of a session closes its streams', async (context) => {
  const { mock } = context.mock.method(LoopbackProxy.prototype, 'endStreams', () => {});
  const onRequest = new Listeners<[RequestRecord]>();
  for (const name of ['haproxy', 'envoy']) {
    const inputs = { config: { runDir: temporaryFolder() }, proxyCheck: { engine: { name } } };
    await loopbackProxySubsystem.open({ ...inputs, requests: { onRequest } } as never);
  }
  const ending = recordOf(GET, { endsStreams: true });
  for (const record of [recordOf(GET), ending]) onRequest.emit(record);
  assert.deepEqual(
    mock.calls.map(({ arguments: [record] }) => record),
    [ending],
  );
});

test("a flush is complete only if the proxy's log was read in time", async (context) => {
  const { rig, subsystem, start } = await openRequests(context);
  await start();
  const timeout = new AbortController();
  context.mock.method(AbortSignal, 'timeout', () => timeout.signal);
  const flush = async (catchUp: () => Promise<void>): Promise<unknown> => {
    rig.http.catchUp = catchUp;
    return subsystem.sharedRoutes!.flushFlows!({} as never);
  };
  assert.deepEqual(await flush(async () => {}), { isComplete: true });
  assert.deepEqual(await flush(() => Promise.reject(new Error('no socket'))), { isComplete: false });
  const hanging = flush(() => new Promise(() => {}));
  timeout.abort();
  assert.deepEqual(await hanging, { isComplete: false });
});

test('a gap of a proxy becomes a notification with its effect', async (context) => {
  const { rig, subsystem, gaps } = await openRequests(context);
  await subsystem.restore?.();
  await rig.datapath.enforce({ 1: HTTP });
  rig.http.options?.onGap?.({ process: 'HTTP proxy', ms: 4_000 });
  assert.deepEqual(gaps, [
    { process: 'HTTP proxy', ms: 4_000, effect: 'the connections that it checks have failed' },
  ]);
});
