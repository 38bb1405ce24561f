import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PortState, ProbeTransport } from '../../../cluster/index.ts';
import { ChannelChecks } from './host-health.ts';
import { HostHealth } from './host-health.ts';

/** host2 answers probes, and "old" has a version without them. */
function setUp() {
  const store = { isPresent: true, isLost: false };
  const health = new HostHealth('host1', { isPresent: () => store.isPresent, isLost: () => store.isLost });
  health.prober.set(new Map([['host2', { address: '192.0.2.2', mtu: 1450 }]]));
  const rounds = (answer?: { boot: number; idleSeconds: number }, count = 8): void => {
    const requests: Parameters<ProbeTransport['send']>[0][] = [];
    const transport: ProbeTransport = {
      send: (request) => void requests.push(request),
      receive: (onReply) => {
        for (const request of requests.splice(0))
          if (answer) onReply({ ...request, ...answer, latencyMs: 1 });
        return false;
      },
    };
    for (let round = 0; round < count; round++) health.prober.round(transport);
  };
  return { store, health, rounds };
}

test('probes decide about a host, whatever the shared store has', () => {
  const { store, health, rounds } = setUp();
  rounds();
  assert.deepEqual([health.isLost('host2'), health.isReady('host2')], [true, false]);
  Object.assign(store, { isPresent: false, isLost: true });
  rounds({ boot: 7, idleSeconds: 0 });
  assert.deepEqual([health.isLost('host2'), health.isReady('host2')], [false, true]);
});

test('the shared store decides about a host without probes, and its timeout is reported once', () => {
  const { store, health, rounds } = setUp();
  rounds({ boot: 7, idleSeconds: 0 });
  let changes = 0;
  health.onChange.add(() => void changes++);
  health.review(['host2', 'old']);
  assert.deepEqual([health.isLost('old'), changes], [false, 0]);
  store.isLost = true;
  health.review(['host2', 'old']);
  health.review(['host2', 'old']);
  assert.deepEqual([health.isLost('old'), changes], [true, 1]);
});

test('a host has an outage if it misses several probes or its agent sends none, unless its port is open', (t) => {
  const { health, rounds } = setUp();
  const after = (...probes: Parameters<typeof rounds>) => (rounds(...probes), health.outageOf('host2'));
  assert.deepEqual([after(undefined, 5), health.outageOf('old')], [undefined, undefined]);
  assert.equal(after({ boot: 7, idleSeconds: 2 }), 'frozen');
  assert.equal(after({ boot: 7, idleSeconds: 1 }), undefined);
  assert.deepEqual([after(undefined, 2), after(undefined, 1), after()], [undefined, 'suspect', 'down']);
  t.mock.method(health.channels, 'stateOf', () => 'open');
  assert.equal(health.outageOf('host2'), undefined);
});

test('containers from before a reboot of their host are lost', () => {
  const { health, rounds } = setUp();
  rounds({ boot: 8, idleSeconds: 0 });
  assert.deepEqual(
    [7, 8, undefined].map((boot) => health.isLost('host2', boot)),
    [true, false, false],
  );
});

test('an agent counts as stopped after 30 seconds, but its containers are not lost', () => {
  const { store, health, rounds } = setUp();
  store.isPresent = false;
  rounds({ boot: 7, idleSeconds: 20 });
  assert.equal(health.isStopped('host2'), false);
  rounds({ boot: 7, idleSeconds: 31 });
  assert.deepEqual([health.isStopped('host2'), health.isLost('host2', 7)], [true, false]);
});

test('a port that refuses connections counts as blocked only while the agent runs', async () => {
  for (const [idleSeconds, expected] of [
    [0, 'blocked'],
    [3, 'refused'],
  ] as const) {
    const { health, rounds } = setUp();
    const checks = new ChannelChecks(health.prober, async (): Promise<PortState> => 'refused');
    const states = [];
    for (let run = 0; run < 2; run++) {
      rounds({ boot: 7, idleSeconds });
      await checks.run();
      states.push(checks.stateOf(health.of('host2')!));
    }
    assert.deepEqual(states, [undefined, expected]);
  }
});
