/**
 * An adopted stack comes back after each kind of restart and crash, as it does on the bridge. The host has nothing else:
 * a network with weir's IPAM driver makes dockerd load the plugin earlier, and so changes which calls weir gets.
 */
import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { containersOf, serves, Stack } from './adopt-lab.ts';
import { callApi, statusOf } from './api.ts';
import { importLabImage } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';

const COMPOSE = `services:
  web:
    ${serves('web')}
    restart: unless-stopped
    ports: ['8080:80']
    networks: [default, back]
  db:
    ${serves('db')}
    restart: always
    networks: [back]
networks:
  back: { enable_ipv6: true, ipam: { config: [{ subnet: 'fd00:72::/64' }] } }
`;

async function boot(host: LabHost, ...flags: string[]): Promise<void> {
  await host.reboot();
  await host.agent();
  await host.startDockerd(flags);
}

async function webPid(host: LabHost): Promise<number> {
  return (await host.inspect((await containersOf(host))['web']!.id)).State.Pid;
}

/** The next dockerd stops the containers, and then leaves those with `unless-stopped` down, also on a bridge. */
async function crashDockerd(host: LabHost): Promise<void> {
  await host.docker('update', '--restart', 'always', (await containersOf(host))['web']!.id);
  await host.killDockerd();
}

const EVENTS: Record<string, (host: LabHost) => Promise<unknown>> = {
  'a power cut': boot,
  'a reboot': (host) => host.stopDockerd().then(() => boot(host)),
  'a crash of dockerd': (host) => crashDockerd(host).then(() => host.startDockerd()),
  'a restart of dockerd': (host) => host.stopDockerd().then(() => host.startDockerd()),
  'a crash of dockerd and the agent': async (host) => {
    await Promise.all([crashDockerd(host), host.killAgent()]);
    await Promise.all([host.startDockerd(), host.agent()]);
  },
  'a crash of a container and the agent': async (host) => {
    await host.killAgent();
    process.kill(await webPid(host), 'SIGKILL');
    await host.agent();
  },
  'a power cut with live-restore': (host) => boot(host, '--live-restore'),
  'a crash of a container while dockerd is down with live-restore': async (host) => {
    const pid = await webPid(host);
    await host.stopDockerd();
    process.kill(pid, 'SIGKILL');
    await host.startDockerd(['--live-restore']);
  },
};

async function assertWorks(host: LabHost): Promise<void> {
  const { web } = await containersOf(host);
  await eventually(async () => {
    assert.equal(await host.runIn(web!.id, 'curl', '-sm', '2', 'db'), 'db');
    assert.equal(await host.run(['curl', '-sm', '2', '127.0.0.1:8080']), 'web');
    assert.equal((await callApi<unknown[]>(host, '/v1/endpoints')).length, 3);
    assert.match((await statusOf(host)).components['drift']?.message ?? '', /^no differences/);
  });
}

for (const prefersNewDockerd of [true, false])
  describe(prefersNewDockerd ? 'Docker 28' : "this machine's Docker", () => {
    let stack: Stack;
    const { test } = lab({ name: 'comeback', prefersNewDockerd }, async (host) => {
      await Promise.all([importLabImage(host), host.agent()]);
      stack = new Stack(host, 'shop', { 'compose.yaml': COMPOSE });
      await stack.compose('up', '-d');
      await stack.weir('adopt', '--yes');
    });

    for (const [title, happen] of Object.entries(EVENTS))
      test(`an adopted stack runs again after ${title}`, async (host) => {
        await stack.compose('up', '-d');
        await happen(host);
        await assertWorks(host);
      });

    test('a stack that Compose has created on weir runs again after a power cut', async (host) => {
      await stack.compose('down');
      await stack.compose('up', '-d');
      await boot(host);
      await assertWorks(host);
    });

    test('status names the containers that dockerd has given up on before the agent ran', async (host) => {
      await stack.compose('stop', 'web');
      await host.reboot();
      await host.startDockerd();
      await host.agent();
      await eventually(async () => {
        const { message = '' } = (await statusOf(host)).components['drift'] ?? {};
        const [, name] = /run docker start (shop.db.1)/.exec(message) ?? assert.fail(message);
        await host.docker('start', name!);
      });
      await stack.compose('start', 'web');
      await assertWorks(host);
    });
  });
