/** Containers resolve names all the time while the agent restarts. Go's resolver takes part if `go` is in PATH. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, type TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { AgentService } from './agent-service.ts';
import { compile } from './compile.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { CHECKOUT, LabHost } from './host.ts';
import { Lan } from './lan.ts';
import { lab } from './lab-test.ts';
import { killResolver } from './proxies.ts';
import { run, until } from './run.ts';

const DNS_SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
const SERVER = '192.168.85.2';
const NAME = 'api.example';
/** Clients wait as long as a slow machine needs. With one attempt, they do not repeat a datagram. */
const OPTIONS = {
  once: ['timeout:30', 'attempts:1'],
  repeating: ['timeout:30', 'attempts:5'],
  tcp: ['timeout:120', 'use-vc'],
};

/** Paths by the name of their resolver. */
const clients = new Map<string, string>();
let segment: Lan | undefined;
const restarts = lab(
  async () => {
    segment = await Lan.start('dns-restart-lan');
    const outside = await segment.neighbour('dns-restart-out', `${SERVER}/24`);
    await once(outside.background([process.execPath, DNS_SERVER, `${NAME}=${SERVER}`]).stdout!, 'data');
    const lan = { segment, address: '192.168.85.1/24', gateway: SERVER };
    return LabHost.start({ name: 'dns-restart', lan, resolvConf: 'nameserver 127.0.0.1\n' });
  },
  async (host) => {
    await once(host.machine.background([process.execPath, DNS_SERVER, `${NAME}=${SERVER}`]).stdout!, 'data');
    await importLabImage(host);
    await buildClients(host);
    await host.agent();
    await host.docker('network', 'create', ...DRIVERS, 'shop');
  },
);
after(() => segment?.[Symbol.asyncDispose]());

async function buildClients(host: LabHost): Promise<void> {
  const pathOf = (name: string): string => join(host.machine.folder, `lookups-${name}`);
  for (const [name, compiler] of Object.entries({ glibc: 'gcc', musl: 'musl-gcc' })) {
    renameSync(await compile(host, 'lookups', compiler), pathOf(name));
    clients.set(name, pathOf(name));
  }
  if (spawnSync('go', ['version']).status !== 0) return;
  const build = ['go', 'build', '-o', pathOf('go'), join(CHECKOUT, 'test/lab/lookups.go')];
  await run(build, { env: { CGO_ENABLED: '0' }, timeoutMs: 600_000 });
  clients.set('go', pathOf('go'));
}

/** Returns the flags of each container by its name. Docker forwards from the host, or from the container, or not at all. */
function containersOf(host: LabHost): [string, string[]][] {
  const rules = ['--label', `weir.egress=${NAME}:80`];
  const flagsOf = (options: string[]): string[] => options.flatMap((option) => ['--dns-opt', option]);
  const direct = (options: string[]): string[] => {
    const path = join(host.machine.folder, `resolv-${options.join('-').replaceAll(':', '')}`);
    writeFileSync(path, `nameserver ${SERVER}\noptions ${options.join(' ')}\n`);
    return ['--dns', SERVER, '--volume', `${path}:/etc/resolv.conf`];
  };
  const ways = {
    'host-udp': [...rules, ...flagsOf(OPTIONS.once)],
    'host-tcp': [...rules, ...flagsOf(OPTIONS.tcp)],
    // Docker waits only four seconds for an answer
    'inside-udp': [...rules, '--dns', SERVER, ...flagsOf(OPTIONS.repeating)],
    'inside-tcp': [...rules, '--dns', SERVER, ...flagsOf(OPTIONS.tcp)],
    'direct-udp': [...rules, ...direct(OPTIONS.once)],
    'direct-tcp': [...rules, ...direct(OPTIONS.tcp)],
    free: [],
  };
  return [...clients].flatMap(([client, path]) =>
    Object.entries(ways)
      .filter(([way]) => client !== 'musl' || !way.endsWith('tcp')) // it has no such option
      .map(([way, flags]): [string, string[]] => [
        `${client}-${way}`,
        [...flags, '--volume', `${path}:/lookups`],
      ]),
  );
}

/**
 * Starts the clients, and asserts that none of their lookups fails during `disturb`. That gets a function which waits until
 * all clients over TCP resolve again: they connect only twice for a lookup.
 */
async function assertNoFailure(
  host: LabHost,
  context: TestContext,
  disturb: (recovered: () => Promise<void>) => Promise<void>,
): Promise<void> {
  const containers = containersOf(host);
  const names = containers.map(([name]) => name);
  const fileOf = (name: string): string => join(host.machine.folder, `${name}.out`);
  const output = (name: string): string => readFileSync(fileOf(name), 'utf8').trim();
  const progress = async (some: string[]): Promise<void> => {
    const sizes = some.map((name) => output(name).length);
    await until(
      'the clients resolve',
      async () => some.every((name, at) => output(name).length > sizes[at]!),
      120_000,
    );
  };
  for (const [name, flags] of containers) {
    writeFileSync(fileOf(name), '');
    const script = `until [ -e /go ]; do sleep 1; done; exec /lookups ${NAME} >/out`;
    const own = ['--name', name, '--network', 'shop', '--volume', `${fileOf(name)}:/out`];
    await host.docker('run', '-d', ...own, ...flags, IMAGE, 'sh', '-c', script);
  }
  for (const name of names) await host.docker('exec', name, 'touch', '/go');
  await progress(names);
  await disturb(() => progress(names.filter((name) => name.endsWith('tcp'))));
  await host.docker('stop', '--time', '100', ...names);
  const results = names.map((name) => `${name}: ${output(name).split('\n').at(-1)}`);
  for (const result of results) context.diagnostic(result);
  for (const name of names)
    for (const line of output(name).match(/^failure .*/gm) ?? []) context.diagnostic(`${name}: ${line}`);
  assert.deepEqual(
    results.filter((result) => !result.includes('"failed": 0,')),
    [],
  );
}

restarts.test(
  'no lookup fails while agent and resolver restart, with and without a service manager',
  (host, context) =>
    assertNoFailure(host, context, async (recovered) => {
      await host.killAgent();
      await killResolver(host);
      const agent = host.spawnAgent();
      await agent.ready();
      await recovered();
      await agent.stop();
      const service = await AgentService.start(host);
      context.after(() => service[Symbol.dispose]());
      for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
        await recovered();
        await service.restart(signal);
      }
    }),
);
