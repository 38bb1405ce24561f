/** However a project names its files, its user's usual command keeps it on weir. Each shape runs on two Dockers and three Composes. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { addressesOf, composeAt, containersOf, driversOf, serves, settingsOf, Stack } from './adopt-lab.ts';
import { statusOf } from './api.ts';
import { CURL_RETRY, importLabImage, remove } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { exitCode, until } from './run.ts';

const WEB = `services:\n  web: # the front\n    ${serves('web')}\n    networks: [default, back]\n`;
const DB = `  db:\n    ${serves('db')}\n    networks: [back]\n`;
const BACK = 'networks:\n  back: &closed\n    driver: bridge\n    internal: true\n';
const WHOLE = WEB + DB + BACK;
const PROD = 'services:\n  web:\n    labels:\n      - stage=prod # as a list\n';
const INCLUDED = { 'db/compose.yaml': `services:\n${DB}${BACK}` };

interface Shape {
  files: Record<string, string>;
  /** The flags of its usual command. */
  flags?: string[];
  needsCompose2?: true;
}

const SHAPES: Record<string, Shape> = {
  'an override of its own': { files: { 'docker-compose.yml': WHOLE, 'docker-compose.override.yml': PROD } },
  'COMPOSE_FILE in .env': {
    files: { 'base.yml': WHOLE, 'prod.yml': PROD, '.env': 'COMPOSE_FILE=base.yml:prod.yml\n' },
  },
  '-f and -p': {
    files: { 'stack.yml': WHOLE.replaceAll('\n', '\r\n') },
    flags: ['-p', 'named', '-f', 'stack.yml'],
  },
  'an include': {
    files: { 'compose.yaml': `include: [db/compose.yaml]\n${WEB}`, ...INCLUDED },
    needsCompose2: true,
  },
  'an include and -f': {
    files: { 'stack.yml': `include: [db/compose.yaml]\n${WEB}`, ...INCLUDED },
    flags: ['-f', 'stack.yml'],
    needsCompose2: true,
  },
  'a profile, IPv6 and a macvlan network': {
    files: {
      'compose.yaml': `${WEB}${DB}  tool:\n    ${serves('tool')}\n    profiles: [tools]\n    networks: [tools, lan]\n${BACK}  tools:
  lan: { driver: macvlan, driver_opts: { parent: lan0 } }\n  default: { enable_ipv6: true, ipam: { config: [{ subnet: 'fd00:71::/64' }] } }\n`,
    },
    flags: ['--profile', 'tools'],
  },
};

const drift = async (host: LabHost): Promise<string> =>
  (await statusOf(host)).components['drift']?.message ?? '';
const bridgesOf = async (host: LabHost): Promise<string[]> =>
  Object.entries(await driversOf(host)).flatMap(([name, driver]) => (driver === 'bridge' ? name : []));

async function tryShape(host: LabHost, stack: Stack, { files, flags = [] }: Shape): Promise<void> {
  // The profile is off at first, so its network does not exist yet.
  const first = flags.includes('--profile') ? [] : flags;
  await stack.compose(...first, 'up', '-d');
  const before = [await containersOf(host), await settingsOf(host)];
  const addresses = await addressesOf(host);
  await stack.weir('adopt', '--yes');
  await stack.compose(...first, 'up', '-d');
  assert.deepEqual(
    [await bridgesOf(host), await containersOf(host), await settingsOf(host)],
    [[], ...before],
  );
  await stack.weir('adopt', '--undo', '--yes');
  await stack.compose(...first, 'up', '-d');
  assert.deepEqual([stack.files(), await containersOf(host), await settingsOf(host)], [files, ...before]);
  assert.deepEqual(await addressesOf(host), addresses);
  await stack.weir('adopt', '--yes');
  await stack.compose(...flags, 'down');
  await stack.compose(...flags, 'up', '-d');
  assert.deepEqual(await bridgesOf(host), []);
  const call = async (): Promise<string> =>
    host.runIn((await containersOf(host))['web']!.id, 'curl', '-s', ...CURL_RETRY, 'db');
  assert.equal(await call(), 'db');
  await stack.weir('policy', 'suggest', '--override', '--since', '1m');
  assert.match(await drift(host), /rules for db, .*web in .* are not in force/);
  await stack.compose(...flags, 'up', '-d');
  assert.match(await drift(host), /^no differences/);
  assert.equal(await call(), 'db');
  await stack.compose(...flags, 'down');
  await stack.weir('adopt', '--undo', '--yes');
  assert.doesNotMatch(Object.values(stack.files()).join(), /weir adopt|driver: weir/);
}

export function testShapes(prefersNewDockerd: boolean): void {
  describe(prefersNewDockerd ? 'Docker 28' : "this machine's Docker", () => {
    const { test } = lab({ name: 'shapes', prefersNewDockerd }, async (host) => {
      await host.run(['ip', 'link', 'add', 'lan0', 'up', 'type', 'veth', 'peer', 'name', 'lan1']);
      await Promise.all([importLabImage(host), host.agent()]);
    });
    const clean = async (host: LabHost): Promise<void> => {
      await remove(host);
      await host.docker('network', 'prune', '-f');
    };
    for (const [at, [title, shape]] of Object.entries(SHAPES).entries())
      for (const isCompose5 of prefersNewDockerd ? [false, true] : [false])
        test(`a project with ${title} stays on weir, gets its rules, and comes back${isCompose5 ? ', with Compose 5' : ''}`, async (host) => {
          await clean(host);
          const isCompose1 =
            host.machine.dockerd === '' && (await host.compose('version', '--short')).startsWith('1.');
          // Docker 20.10 has no Compose 2 of its own.
          const newer = {
            PATH: `${peer('dockerd-28')}/usr/libexec/docker/cli-plugins:${process.env['PATH']}`,
          };
          const env = isCompose5
            ? composeAt(host, join(peer('compose'), 'bin/docker-compose'))
            : isCompose1 && shape.needsCompose2
              ? newer
              : {};
          await tryShape(
            host,
            new Stack(host, `shape${at}${isCompose5 ? 'new' : ''}`, shape.files, env),
            shape,
          );
        });

    const user = (name: string, networks: string): string =>
      `services:\n  ${name}:\n    ${serves(name)}\n    restart: always\n    networks: [default, edge]\nnetworks:\n  edge: { name: edge${networks} }\n`;

    test('--all moves a network that projects share once, and says what to add to a project without files', async (host) => {
      await clean(host);
      const stacks = { proxy: '', blog: ', external: true', gone: ', external: true' };
      const [proxy, blog, gone] = Object.entries(stacks).map(
        ([name, rest]) => new Stack(host, name, { 'compose.yaml': user(name, rest) }),
      );
      for (const stack of [proxy!, blog!, gone!]) await stack.compose('up', '-d');
      // Without its file, the hooks of this project are unknown, so its restarts need --force.
      rmSync(gone!.folder, { recursive: true });
      const { code, stdout } = await proxy!.attemptWeir('adopt', '--all', '--yes', '--force');
      assert.equal(code, 1);
      assert.match(
        stdout,
        /gone: skipped, because its file \S+ is not on this host[^]*default:\n +driver: weir/,
      );
      assert.deepEqual(await bridgesOf(host), ['gone_default']);
      const { proxy: client } = await containersOf(host);
      for (const name of ['blog', 'gone'])
        assert.equal(await host.runIn(client!.id, 'curl', '-s', ...CURL_RETRY, name), name);
      await blog!.weir('adopt', '--edited', '-p', 'gone', '--yes', '--force');
      assert.deepEqual(await bridgesOf(host), []);
      await blog!.weir('adopt', '--undo', '-p', 'gone', '--yes', '--force');
      assert.match(await blog!.weir('adopt', '--undo', '--yes'), /edge stays on weir for proxy/);
      assert.deepEqual((await bridgesOf(host)).toSorted(), ['blog_default', 'gone_default']);
      await blog!.weir('adopt', '--undo', '--all', '--yes', '--force');
      assert.equal((await bridgesOf(host)).length, 4);
      assert.deepEqual(Object.keys(proxy!.files()), ['compose.yaml']);
    });

    test('projects that share a file move together, and rules for a service that is gone go with it', async (host) => {
      await clean(host);
      const stack = new Stack(host, 'twins', { 'compose.yaml': WHOLE });
      for (const name of ['stage', 'prod']) await stack.compose('-p', name, 'up', '-d');
      await stack.weir('adopt', '-p', 'stage', '--yes');
      assert.deepEqual(await bridgesOf(host), []);
      await stack.compose('-p', 'stage', 'exec', '-T', 'web', 'curl', '-s', ...CURL_RETRY, 'db');
      await stack.weir('policy', 'suggest', '--override', '--project', 'stage');
      stack.write('compose.yaml', WEB + BACK);
      await stack.weir('policy', 'suggest', '--override', '--project', 'stage');
      await stack.compose('config', '-q');
      await stack.weir('adopt', '--undo', '-p', 'stage', '--yes');
      assert.equal((await bridgesOf(host)).length, 4);
    });

    for (const phase of ['stopping', 'replacing', 'starting'])
      test(`after a power cut while it is ${phase}, the next run moves the stack`, async (host) => {
        await clean(host);
        const stack = new Stack(host, `cut-${phase}`, {
          'compose.yaml': WHOLE.replaceAll('    networks', '    restart: unless-stopped\n    networks'),
        });
        await stack.compose('up', '-d');
        const [before, addresses] = [await containersOf(host), await addressesOf(host)];
        const child = host.machine.background(stack.command(WEIR, 'adopt', '--yes'));
        child.stdout?.resume();
        child.stderr?.on('data', (chunk: Buffer) => chunk.includes(phase) && child.kill('SIGKILL'));
        await exitCode(child);
        await host.reboot();
        await host.agent();
        await host.startDockerd();
        await until('status names the move', async () => (await drift(host)).includes('has not ended'));
        await stack.weir('adopt', '--yes');
        assert.deepEqual([await bridgesOf(host), await containersOf(host)], [[], before]);
        assert.deepEqual(await addressesOf(host), addresses);
        await eventually(async () =>
          assert.equal(await host.runIn(before['web']!.id, 'curl', '-s', 'db'), 'db'),
        );
        await stack.weir('adopt', '--undo', '--yes');
      });
  });
}
