/** `--for` ends in time although no agent runs. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { fetches, protect } from './protect-lab.ts';
import { exitCode } from './run.ts';
import { scene } from './scene.ts';

const LOCK = '/var/lib/weir/deadline.lock';
const network = 'timed';
let server = '';

const { test } = scene('l7', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, network);
  [server] = await Promise.all([
    start(host, 'server', { network }),
    start(host, 'box', { network, labels: ['weir.egress=none'] }),
    start(host, 'learner', { network }),
  ]);
});

/** Waits until a client has lost port 81 of the server, and the timer's agent has ended. The client must keep port 80. */
async function expectEnd(host: LabHost, client: string) {
  await eventually(async () => {
    const { code } = await host.attemptIn(client, 'curl', '-sSf', '--connect-timeout', '1', `${server}:81`);
    assert.equal(code, 28);
  });
  await fetches(host, client, server);
  await eventually(() => host.run(['test', '!', '-S', '/run/weir/weir.sock']));
}

/** Runs `weir agent --once`, which must still have its lock at the moment of its exit. */
async function expectLockUntilExit(host: LabHost) {
  const probe = `import { spawnSync } from 'node:child_process';
    process.on('exit', () => console.log('lock taken:', spawnSync('flock', ['--nonblock', '${LOCK}', 'true']).status === 1));`;
  const options = `NODE_OPTIONS=--import=data:text/javascript,${encodeURIComponent(probe)}`;
  await eventually(() => host.run(['flock', '--nonblock', LOCK, 'true']));
  assert.match(await host.run(['env', options, WEIR, 'agent', '--once']), /lock taken: true/);
}

/** Starts the agent while `flock` stands in for a slow run of the timer. The agent and `weir cleanup` must wait for it. */
async function startDuringTimerRun(host: LabHost) {
  const holder = host.machine.background(['flock', '-F', LOCK, 'sh', '-c', 'echo held; exec sleep 1d']);
  await once(holder.stdout!, 'data');
  await assert.rejects(host.run([WEIR, 'agent', '--once']), (error: Error) => {
    assert.doesNotMatch(error.message, /waiting/, 'another run of the timer does not wait');
    return /another weir agent uses the state/.test(error.message);
  });
  const agent = host.spawnAgent();
  await eventually(() => assert.match(agent.tail(), /waiting for another agent/));
  const cleanup = host.machine.background([WEIR, 'cleanup', '--firewall-only']);
  assert.match(String(await once(cleanup.stdout!, 'data')), /^waiting for another agent/);
  cleanup.kill('SIGKILL');
  await exitCode(cleanup);
  holder.kill();
  await agent.ready();
  await host.run(['flock', '--nonblock', LOCK, 'true']);
}

test('an allow expires after a kill of the agent, and the timer waits for the next one', async (host) => {
  const allow = (port: number, time: string) => host.weir('allow', 'box', `server:${port}`, '--for', time);
  await allow(80, '1h');
  await allow(81, '1h');
  await fetches(host, 'box', `${server}:81`);
  await allow(81, '2s');
  await host.killAgent();
  await expectEnd(host, 'box');
  const [timer, deadline] = (await host.run(['cat', '/var/lib/weir/deadline'])).split(' ');
  assert.ok(Number(deadline) > Date.now() / 1_000 + 600);
  await expectLockUntilExit(host);
  await startDuringTimerRun(host);
  await host.weir('allow', 'box', '--remove', 'server:80');
  await eventually(() => host.run(['sh', '-c', `! grep -qs weir-deadline /proc/${timer}/cmdline`]));
  await eventually(() => host.run(['test', '!', '-e', '/var/lib/weir/deadline']));
});

test('learning for a time ends after a kill of the agent', async (host) => {
  const names = ['learner'];
  await protect(host, { action: 'learn', names });
  await fetches(host, 'learner', server);
  await eventually(async () => {
    const plan = await protect(host, { action: 'enforce', names, dryRun: true });
    assert.match(JSON.stringify(plan.added), /server/);
  });
  await protect(host, { action: 'enforce', names });
  await protect(host, { action: 'learn', names, seconds: 2 });
  await host.killAgent();
  // An earlier attempt would be learned.
  await eventually(() => host.run(['test', '!', '-e', '/var/lib/weir/deadline']));
  await expectEnd(host, 'learner');
  await host.agent();
  await eventually(async () => assert.match(await host.weir('protect', '--list'), /^learner +enforced/m));
  await protect(host, { action: 'remove', names });
});

// A file stands in for systemd's cgroup. unit-features.long.test.ts freezes the real unit.
test('the timer leaves the cgroup of an agent that systemd has started, and of no other', async (host) => {
  const code = `import { DeadlineTimer } from '${import.meta.resolve('../../features/deadlines/timer.js')}';
    const timer = new DeadlineTimer('deadline', ['true']);
    timer.set('rules', 4e12);
    timer.set('rules', Infinity);`;
  const script = `mount -t tmpfs none /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir init.scope; touch init.scope/cgroup.procs
    "$@"; cat init.scope/cgroup.procs`;
  const moved = (...variables: string[]) =>
    host.run([
      'unshare',
      '--mount',
      'sh',
      '-ec',
      script,
      'sh',
      'env',
      ...variables,
      process.execPath,
      '--input-type=module',
      '-e',
      code,
    ]);
  assert.match(await moved('INVOCATION_ID=1'), /^\d+$/);
  assert.equal(await moved('-u', 'INVOCATION_ID'), '');
});

test.long('an allow expires although the agent is frozen', async (host) => {
  await host.weir('allow', 'box', 'server:80');
  await host.weir('allow', 'box', 'server:81', '--for', '1h');
  await fetches(host, 'box', `${server}:81`);
  await host.weir('allow', 'box', 'server:81', '--for', '5s');
  const { agentPid } = host;
  process.kill(agentPid, 'SIGSTOP');
  await until('the timer kills the agent', () => !existsSync(`/proc/${agentPid}`));
  await expectEnd(host, 'box');
  await host.agent();
});
