import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { type ContainerState, ContainerStates } from './container-states.ts';
import type { ContainerDetails } from './docker-client.ts';

const RUNNING: ContainerDetails = {
  isRunning: true,
  isPaused: false,
  health: '',
  stopSignal: '',
  stopSeconds: 10,
};

function follow(details: Record<string, ContainerDetails | 'no answer'>, first: ContainerState = 'healthy') {
  const states = new Map(Object.keys(details).map((id) => [id, first]));
  const clock = { ms: 0, now: () => clock.ms };
  const usable = new Set<string>();
  const ended = new Set<string>();
  const watch = new ContainerStates({
    runsWithoutHealthCheck: (id) => usable.has(id),
    hasEnded: (id) => ended.has(id),
    clock,
    docker: {
      details: (id) => {
        const found = details[id];
        return found === 'no answer' ? Promise.reject(new Error('no answer')) : Promise.resolve(found);
      },
    },
    containers: () => [...states.keys()],
    isChanging: () => [...states.values()].some((state) => state === 'starting' || state === 'stopping'),
    stateOf: (id) => states.get(id),
    onState: (id, state) => void states.set(id, state),
  });
  const event = async (action: string, id: string, signal = ''): Promise<ContainerState | undefined> => {
    watch.handleEvent({ action, id, attributes: { signal } });
    await turn();
    return states.get(id);
  };
  return { watch, states, event, clock, usable, ended };
}

test('a container takes connections when it runs, or when it is healthy if it has a HEALTHCHECK', async () => {
  const { event } = follow({ plain: RUNNING, checked: { ...RUNNING, health: 'starting' } }, 'starting');
  assert.equal(await event('start', 'plain'), 'healthy');
  assert.equal(await event('start', 'checked'), 'starting');
  assert.equal(await event('health_status: healthy', 'checked'), 'healthy');
  assert.equal(await event('health_status: unhealthy', 'checked'), 'unhealthy');
});

test('a container stops taking connections with its stop signal, but not with other signals', async () => {
  const { event } = follow({
    web: { ...RUNNING, stopSignal: 'SIGQUIT' },
    db: { ...RUNNING, stopSignal: 'RTMIN+3' },
  });
  assert.equal(await event('kill', 'web', '15'), 'stopping', 'the stop signal is not known yet');
  assert.equal(await event('start', 'web'), 'healthy');
  assert.equal(await event('kill', 'web', '1'), 'healthy');
  assert.equal(await event('kill', 'web', '3'), 'stopping');
  await event('start', 'db');
  assert.equal(await event('kill', 'db', '37'), 'stopping');
  await event('start', 'db');
  assert.equal(await event('kill', 'db', '9'), 'stopping');
});

test('a paused container takes no connections until it continues', async () => {
  const { event } = follow({ web: RUNNING });
  assert.equal(await event('pause', 'web'), 'paused');
  assert.equal(await event('unpause', 'web'), 'healthy');
  assert.equal(await event('die', 'web'), 'stopping');
});

test('a health check or pause does not bring back a container that is stopping or paused', async () => {
  const { event } = follow({ web: { ...RUNNING, health: 'unhealthy' } });
  await event('pause', 'web');
  assert.equal(await event('health_status: healthy', 'web'), 'paused');
  assert.equal(await event('unpause', 'web'), 'unhealthy');
  await event('pause', 'web');
  for (const action of ['kill', 'unpause', 'health_status: healthy', 'pause', 'unpause'])
    assert.equal(await event(action, 'web', '15'), 'stopping', action);
  assert.equal(await event('start', 'web'), 'unhealthy');
});

test('reads all states after missed events, and keeps the known ones while Docker does not answer', async () => {
  const details: Parameters<typeof follow>[0] = { web: 'no answer', db: { ...RUNNING, isPaused: true } };
  const { watch, states } = follow(details);
  watch.handleConnect();
  await turn();
  assert.deepEqual([...states.values()], ['healthy', 'paused']);
  details['web'] = { ...RUNNING, health: 'unhealthy' };
  await watch.task().run(new AbortController().signal, () => {});
  assert.deepEqual([...states.values()], ['unhealthy', 'paused']);
});

test('a container whose start was missed takes connections again', async () => {
  const { watch, states } = follow({ web: RUNNING }, 'stopping');
  await watch.task().run(new AbortController().signal, () => {});
  assert.equal(states.get('web'), 'stopping');
  watch.handleConnect();
  await turn();
  assert.equal(states.get('web'), 'healthy');
});

test('a container whose end was missed takes no connections', async () => {
  const { watch, states } = follow({ web: { ...RUNNING, isRunning: false } });
  watch.handleConnect();
  await turn();
  assert.equal(states.get('web'), 'stopping');
});

test('a container whose end was missed takes no connections before Docker reports that it has ended', async () => {
  const { watch, states, ended } = follow({ web: 'no answer', db: RUNNING });
  ended.add('web').add('db');
  watch.excludeEnded();
  assert.deepEqual([...states.values()], ['stopping', 'stopping']);
  watch.handleConnect();
  await turn();
  assert.deepEqual([...states.values()], ['stopping', 'stopping']);
});

test('a container that Docker is starting while events connect takes connections after its start', async () => {
  const details = { web: { ...RUNNING, isRunning: false } };
  const { watch, states, event } = follow(details, 'starting');
  watch.handleConnect();
  await turn();
  assert.equal(states.get('web'), 'starting');
  details.web = RUNNING;
  assert.equal(await event('start', 'web'), 'healthy');
});

test('a container that survives its stop signal takes connections again, well after its stop timeout', async () => {
  const details = {
    web: RUNNING,
    slow: { ...RUNNING, stopSeconds: 60 },
    gone: { ...RUNNING, isRunning: false },
  };
  const { watch, states, event, clock } = follow(details);
  for (const id of Object.keys(details)) await event('kill', id, '15');
  const after = async (seconds: number): Promise<unknown[]> => {
    clock.ms = seconds * 1_000;
    await watch.task().run(new AbortController().signal, () => {});
    return [...states.values()];
  };
  assert.deepEqual(await after(39), ['stopping', 'stopping', 'stopping']);
  assert.deepEqual(await after(40), ['healthy', 'stopping', 'stopping']);
  assert.deepEqual(await after(90), ['healthy', 'healthy', 'stopping']);
});

test('an event during a request is newer than the response', async () => {
  const { watch, states } = follow({ web: RUNNING }, 'starting');
  watch.handleEvent({ action: 'start', id: 'web', attributes: {} });
  watch.handleEvent({ action: 'pause', id: 'web', attributes: {} });
  await turn();
  assert.equal(states.get('web'), 'paused');
});

test('while Docker boots and does not answer, its files show that a container runs', async () => {
  const { watch, states, usable } = follow({ web: 'no answer', checked: 'no answer' }, 'starting');
  const task = watch.task();
  const run = async (): Promise<void> => void (await task.run(new AbortController().signal, () => {}));
  await run();
  assert.equal(states.get('web'), 'starting');
  usable.add('web');
  await run();
  assert.deepEqual([...states.values()], ['healthy', 'starting']);
});

test('refresh requests the states of containers whose events did not matter before', async () => {
  const { watch, states } = follow({ web: { ...RUNNING, isPaused: true }, db: RUNNING }, 'unhealthy');
  await watch.refresh(['web', 'db']);
  assert.deepEqual([...states.values()], ['paused', 'healthy']);
});
