/** A lab host whose containers use Debian's DNS servers on another machine, which also serves HTTP on all addresses. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import { compile } from './compile.ts';
import { start } from './containers.ts';
import { MOUNT } from './debian-program.ts';
import { DRIVERS } from './driver.ts';
import { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import { lab } from './lab-test.ts';
import type { Lab } from './lab-test.ts';
import { startDnsServers } from './named-servers.ts';
import { pidsOfResolver } from './proxies.ts';

export const HOST = '192.168.85.1';
export const SERVERS = { bind: '192.168.85.2', unbound: '192.168.85.3', dnsmasq: '192.168.85.4' };
export const NETWORK = 'shop';
/** An address of the network that no container gets by itself. */
export const CONTAINER = '10.99.0.200';
export const BIND6 = '2001:db8:85::2';
const HOST6 = '2001:db8:85::1';
/** The addresses of 1,000 names, which all belong to the other machine. */
export const MANY = Array.from({ length: 1000 }, (_, at) => `198.18.${at >> 8}.${at & 0xff}`);

/** Path of dns-client.ts in the containers. */
export const CLIENT = '/client.mjs';
const CLIENT_MOUNT = [
  '--volume',
  `${fileURLToPath(new URL('./dns-client.js', import.meta.url))}:${CLIENT}:ro`,
];

const ZONES = {
  example: [
    `ns A ${SERVERS.bind}`,
    `api A ${SERVERS.bind}`,
    `api AAAA ${BIND6}`,
    `six AAAA ${BIND6}`,
    'www CNAME cdn',
    'cdn CNAME edge.test.',
    `large TXT ${Array.from({ length: 12 }, () => `"${'x'.repeat(250)}"`).join(' ')}`,
    `host A ${HOST}`,
    'bridge A 172.17.0.1',
    `container A ${CONTAINER}`,
    'link-local A 169.254.7.7',
    'metadata A 169.254.169.254',
    'metadata6 AAAA fd00:ec2::254',
    `mapped AAAA ::ffff:${HOST}`,
    'translated AAAA 64:ff9b::169.254.169.254',
  ],
  test: [
    `edge A ${SERVERS.dnsmasq}`,
    ...MANY.map((address) => `many A ${address}`),
    ...MANY.map((address, at) => `n${at} A ${address}`),
  ],
};
/** Allows only names of these zones, but not edge.test. */
export const EGRESS = 'weir.egress=*.example:80, many.test:80, n*.test:80';

/** Accepts thousands of connections at once. */
const HTTP_SERVER = `
  require('node:http').createServer((_, response) => response.end('outside'))
    .listen({ port: 80, host: '::', backlog: 4096 })`;

/**
 * Starts the host with a container for each DNS server, which has its name, and the container `free` without rules.
 * `queries` returns BIND's log of queries. `zones` are further ones.
 */
export function dnsLab(
  name: string,
  zones: Record<string, string[]> = {},
): Pick<Lab, 'test'> & { queries: () => string } {
  let segment: Lan | undefined;
  let queries = (): string => '';
  const shared = lab(
    async () => {
      segment = await Lan.start(`${name}-lan`);
      const addresses = Object.values(SERVERS).map((address) => `${address}/24`);
      const outside = await segment.neighbour(`${name}-out`, ...addresses, `${BIND6}/64`);
      await outside.run(['ip', 'route', 'add', 'local', '198.18.0.0/16', 'dev', 'lo']);
      await outside.run(['sysctl', '-w', 'net.core.somaxconn=4096']);
      outside.background([process.execPath, '-e', HTTP_SERVER]);
      queries = await startDnsServers(outside, SERVERS, { ...ZONES, ...zones });
      const lan = { segment, address: `${HOST}/24`, gateway: SERVERS.bind };
      return LabHost.start({ name, lan: { ...lan, address6: `${HOST6}/64`, gateway6: BIND6 } });
    },
    async (host) => {
      await host.image('lab', [process.execPath, await compile(host, 'connect', 'musl-gcc')]);
      await host.agent();
      const subnet = ['--ipv6', '--subnet', '10.99.0.0/24'];
      await host.docker('network', 'create', ...DRIVERS, ...subnet, NETWORK);
      await start(host, 'free', { network: NETWORK, flags: MOUNT });
      for (const [server, address] of Object.entries(SERVERS)) {
        const flags = ['--dns', address, '--dns', BIND6, ...MOUNT, ...CLIENT_MOUNT];
        await start(host, server, { network: NETWORK, labels: [EGRESS], flags });
      }
    },
  );
  after(async () => {
    await segment?.[Symbol.asyncDispose]();
  });
  return { test: shared.test, queries: () => queries() };
}

/** Returns the CPU time in clock ticks (10 ms) and the memory in MiB that the agent and the resolver use. */
function usage(host: LabHost): { ticks: number; memory: number } {
  const sum = { ticks: 0, memory: 0 };
  for (const pid of [host.agentPid, ...pidsOfResolver(host)]) {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ').map(Number);
    sum.ticks += fields[11]! + fields[12]!;
    sum.memory += fields[21]! >> 8;
  }
  return sum;
}

/** Sends 500 queries per second. Asserts that each is answered with little memory, and returns what weir has used. */
export async function loadDns(host: LabHost, seconds: number): Promise<string> {
  const before = usage(host);
  const docker = ['docker', '-H', `unix://${host.dockerSocket}`, 'exec', 'bind'];
  const command = [...docker, 'node', CLIENT, 'load', SERVERS.bind, '500', String(seconds)];
  const result = await host.run(command, { timeoutMs: 2 * 60_000 });
  const after = usage(host);
  assert.deepEqual(JSON.parse(result), { sent: 500 * seconds, answered: 500 * seconds });
  assert.ok(after.memory < before.memory + 50, `${before.memory} MiB before, ${after.memory} MiB after`);
  return `${after.memory} MiB, ${(after.ticks - before.ticks) / seconds} % of a CPU`;
}
