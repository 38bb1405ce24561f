/** Starts containers for lab tests: servers that return their name, and clients that connect to them. */
import { readFileSync } from 'node:fs';
import { identified } from './api.ts';
import { compile } from './compile.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

/** The image of all tests, with busybox, curl and the probe. */
export const IMAGE = 'lab';
/** Flags of curl that retry while the server is not listening yet. */
export const CURL_RETRY = ['--connect-timeout', '1.5', '--retry', '3', '--retry-connrefused'];

export interface ContainerOptions {
  network: string;
  /** A label such as `id=app1`. */
  labels?: string[];
  /** Further flags of `docker run`. */
  flags?: string[];
  /** Default: an HTTP server on ports 80 and 81 that returns the container's name. */
  command?: string[];
}

/** Compiles the probe and imports the image that all tests use. */
export async function importLabImage(host: LabHost, binaries: string[] = []): Promise<void> {
  await host.image(IMAGE, [await compile(host, 'probe'), ...binaries]);
}

export function runArguments(name: string, options: ContainerOptions): string[] {
  const labels = (options.labels ?? []).flatMap((label) => ['--label', label]);
  const serve = `echo ${name} >/www/index.html; httpd -p 81 -h /www; exec httpd -f -p 80 -h /www`;
  const command = options.command ?? ['sh', '-c', serve];
  return [
    '--name',
    name,
    '--network',
    options.network,
    ...labels,
    ...(options.flags ?? []),
    IMAGE,
    ...command,
  ];
}

/** Whether the default server of a container listens, or has ended. */
function hasStarted(pid: number): boolean {
  const listens = (table: string): boolean =>
    / \w+:0050 \w+:0000 0A /.test(readFileSync(`/proc/${pid}/net/${table}`, 'utf8'));
  try {
    return listens('tcp') || listens('tcp6');
  } catch {
    return true;
  }
}

/** Starts a container and waits for its labels and its default server. Returns its address on the network. */
export async function start(host: LabHost, name: string, options: ContainerOptions): Promise<string> {
  await host.docker('run', '-d', '--stop-timeout', '1', ...runArguments(name, options));
  await identified(host);
  const { Pid } = (await host.inspect(name)).State;
  if (options.command === undefined)
    await until(`the server of ${name} listens`, async () => hasStarted(Pid));
  return addressOf(host, name, options.network);
}

export async function addressOf(
  host: LabHost,
  name: string,
  network: string,
  family: 4 | 6 = 4,
): Promise<string> {
  const found = (await host.inspect(name)).NetworkSettings.Networks[network];
  return (family === 4 ? found?.IPAddress : found?.GlobalIPv6Address) ?? '';
}

export interface Dual {
  ipv4: string;
  ipv6: string;
}

/** Starts a container on a dual-stack network. Returns both addresses. */
export async function startDual(host: LabHost, name: string, options: ContainerOptions): Promise<Dual> {
  const ipv4 = await start(host, name, options);
  return { ipv4, ipv6: await addressOf(host, name, options.network, 6) };
}

/** Requests all URLs at once from a container. Returns those that answered. */
export async function reachable(host: LabHost, from: string, urls: string[]): Promise<Set<string>> {
  const targets = urls.flatMap((url) => ['-o', '/dev/null', url]);
  const flags = ['-Z', '--parallel-immediate', '-s', '--connect-timeout', '1.5', '-m', '4'];
  const result = await host.attemptIn(
    from,
    'curl',
    ...flags,
    '-w',
    '%{url_effective} %{http_code}\n',
    ...targets,
  );
  const lines = result.stdout.split('\n').map((line) => line.split(' '));
  return new Set(lines.flatMap(([url = '', code]) => (code === '200' ? [url.replace(/\/$/, '')] : [])));
}

/** Returns whether the container `from` can connect to this address and port. */
export async function reaches(host: LabHost, from: string, address: string, port = 80): Promise<boolean> {
  const url = `http://${address.includes(':') ? `[${address}]` : address}:${port}`;
  return (await reachable(host, from, [url])).size === 1;
}

/** Removes the named containers, or all containers of the host. */
export async function remove(host: LabHost, ...names: string[]): Promise<void> {
  const all = async (): Promise<string[]> =>
    (JSON.parse(await host.callDocker('/containers/json?all=true')) as { Id: string }[]).map(({ Id }) => Id);
  const ids = names.length > 0 ? names : await all();
  if (ids.length > 0) await host.docker('rm', '-f', ...ids);
}

/** Returns the error with which Docker refuses to run a container with these labels on the network shop. */
export async function refusal(host: LabHost, ...labels: string[]): Promise<string> {
  const flags = ['--rm', '--network', 'shop', ...labels.flatMap((label) => ['-l', label])];
  const { code, stderr } = await host.attemptDocker('run', ...flags, IMAGE, 'true');
  if (code === 0) throw new Error(`Docker has run a container with ${labels.join(' and ')}`);
  return stderr;
}
