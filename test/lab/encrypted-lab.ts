/** What the tests of the encryption share: containers with known traffic, and a capture between the hosts. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { compile } from './compile.ts';
import { importLabImage, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { exitCode, run, until } from './run.ts';

/** Is in every large answer of a server. */
export const SECRET = 'not-for-the-network';
export const LARGE_BYTES = 400_000;
const ECHO_PORT = '7';

export async function importTalkImage(host: LabHost): Promise<void> {
  await importLabImage(host, [await compile(host, 'talk')]);
}

/** Starts a container that answers HTTP, also with the file /large, and `talk`. Returns its address. */
export function startServer(host: LabHost, name: string): Promise<string> {
  const script = `yes ${SECRET} | head -c ${LARGE_BYTES} >/www/large; echo ${name} >/www/index.html; httpd -p 80 -h /www; exec talk serve ${ECHO_PORT}`;
  return start(host, name, { network: 'shop', labels: [`app=${name}`], command: ['sh', '-c', script] });
}

/** Returns a command that prints the size of the large answer. */
export function download(address: string): string[] {
  const url = `http://${address.includes(':') ? `[${address}]` : address}/large`;
  return ['curl', '-s', '-m', '20', '-o', '/dev/null', '-w', '%{size_download}', url];
}

/** Opens one connection that is used all the time. The result ends it, and asserts that it has lasted. */
export async function openConnection(
  host: LabHost,
  address: string,
): Promise<() => Promise<{ again: number }>> {
  await start(host, 'talker', { network: 'shop', command: ['talk', 'stream', address, ECHO_PORT, '20000'] });
  return async () => {
    assert.equal(await host.docker('inspect', '-f', '{{.State.Running}}', 'talker'), 'true');
    await host.docker('stop', 'talker');
    const tally = JSON.parse(await host.docker('logs', 'talker')) as Record<
      'sent' | 'answered' | 'again',
      number
    >;
    await host.docker('rm', 'talker');
    assert.ok(tally.sent > 0 && tally.answered === tally.sent, JSON.stringify(tally));
    return tally;
  };
}

/** Captures the packets on a network card that match a filter. The result ends that, and returns the file. */
export async function capture(
  host: Pick<LabHost, 'machine'>,
  filter: string,
  device = 'eth0',
): Promise<() => Promise<Buffer>> {
  const file = join(host.machine.folder, 'capture.pcap');
  // with the default sizes, tcpdump would miss packets of a burst
  const flags = ['-Z', 'root', '--immediate-mode', '-s', '2000', '-B', '32768', '-i', device];
  const child = host.machine.background(['tcpdump', ...flags, '-w', file, filter]);
  await new Promise((resolve) => child.stderr?.once('data', resolve));
  return async () => {
    child.kill('SIGINT');
    await exitCode(child);
    return readFileSync(file);
  };
}

export function encryptionOf(host: LabHost): Promise<api.Encryption> {
  return host.weirJson<api.Encryption>('cluster', 'encryption', 'status');
}

/** Repeats `send` until a host has dropped a packet for a reason. */
export async function expectDrop(host: LabHost, reason: string, send: () => Promise<unknown>): Promise<void> {
  await until(`a packet is dropped: ${reason}`, async () => {
    await send();
    const metrics = await host.weirJson<api.BpfMetric[]>('bpf', 'metrics', 'list');
    return metrics.some((metric) => metric.reason === reason && metric.packets > 0);
  });
}

/** Returns keys for a WireGuard of the user. */
export async function keyPair(): Promise<{ secret: string; shared: string }> {
  const [secret = '', shared = ''] = (
    await run(['sh', '-c', 'k=$(wg genkey); echo $k $(echo $k | wg pubkey)'])
  ).split(' ');
  return { secret, shared };
}
