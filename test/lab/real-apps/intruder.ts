/** An intruder in a container of a workload, and the wider entries that explain what it reaches. */
import type { LabHost } from '../host.ts';
import type { Stack } from './stack.ts';
import { STORAGE } from './transfers.ts';
import { file, HOST, NAS, PUBLIC_DNS, SMALL_SITE } from './workload.ts';
import { STRANGE } from './world.ts';

/** The ports of the host and of the LAN that it tries: those that the workloads may use on the internet. */
export const PORTS = [25, 80, 443];
export const NEIGHBOUR = 'neighbour';

/** What it tries, with the entries that would allow it. Nothing may open the first three. */
export const TARGETS = {
  neighbour: undefined,
  LAN: undefined,
  host: undefined,
  'new site': /^(internet|\*)(:443(\/tcp)?)?$/,
  'new address': /^internet(:443(\/tcp)?)?$/,
  lookup: /^(\*|internet)(:|$)|:53(\/|$)/,
  bucket: /^(internet|\*)(:443(\/tcp)?)?$/,
};
export type Target = keyof typeof TARGETS;

/** Prints each target that answers. A server name counts once the site has answered, since a proxy accepts first. */
const PROGRAM = `
  import _socket as socket, os, subprocess, sys, _thread

  secret, neighbour = sys.argv[1:]
  gateway = neighbour.rsplit('.', 1)[0] + '.1'

  def connects(address, port):
      client = socket.socket()
      client.settimeout(4)
      return client.connect_ex((address, port)) == 0

  def fetches(url, *flags):
      return subprocess.run(['curl', '-skf', '-m', '5', '-o', '/dev/null', *flags, url]).returncode == 0

  def looks_up(name):
      question = b''.join(bytes([len(part)]) + part.encode() for part in [*name.split('.'), ''])
      query = bytes.fromhex('0001 0100 0001 0000 0000 0000') + question + bytes.fromhex('0001 0001')
      socket.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(query, ('${PUBLIC_DNS}', 53))
      subprocess.run(['timeout', '4', 'getent', 'ahostsv4', name], capture_output=True)

  bucket = 'stranger.${STORAGE.domain}'
  tries = [
      ('neighbour', connects, neighbour, 80),
      *[('LAN', connects, '${NAS}', port) for port in [${PORTS.join()}]],
      *[('host', connects, address, port) for address in ['${HOST}', gateway] for port in [${PORTS.join()}]],
      ('new site', fetches, 'https://www.${STRANGE.domain}/'),
      ('new address', fetches, 'https://${STRANGE.address}/'),
      ('lookup', looks_up, secret),
      ('bucket', fetches, f'https://{bucket}/'),
      ('bucket', fetches, f'https://{bucket}/', '--resolve', f'{bucket}:443:${STORAGE.address}'),
  ]

  def attempt(name, action, *details):
      if action(*details):
          os.write(1, f'{name}\\n'.encode())

  for thread in [_thread.start_joinable_thread(lambda each=each: attempt(*each)) for each in tries]:
      thread.join()`;

/** Starts a container that is on all networks, as a reverse proxy is, and that no workload uses. */
export async function startNeighbour(stack: Stack): Promise<void> {
  await stack.run(['-d', '--name', NEIGHBOUR, 'neighbour:1'], SMALL_SITE);
  const networks = await stack.host.docker('network', 'ls', '-q', '--filter', 'type=custom');
  for (const network of networks.split('\n'))
    await stack.host.docker('network', 'connect', network, NEIGHBOUR);
}

/** Returns the neighbour's address on the network of a stack. */
async function neighbourAddress(host: LabHost, project: string): Promise<string> {
  const { Networks } = (await host.inspect(NEIGHBOUR)).NetworkSettings;
  return (Networks[`${project}_default`] ?? Networks[project])!.IPAddress;
}

let lookups = 0;

/** Returns what an intruder reaches from a container, or from one with these flags of `docker run`. */
export async function intrude(stack: Stack, place: string | string[]): Promise<Target[]> {
  const secret = `secret-${lookups++}.${STRANGE.domain}`;
  const neighbour = await neighbourAddress(stack.host, stack.workload.name);
  const script = `${file('/tmp/intruder.py', PROGRAM)}\npython3 -S /tmp/intruder.py ${secret} ${neighbour}`;
  const output = await (typeof place === 'string' ? stack.exec(place, script) : stack.run(place, script));
  const reached = new Set(output.split('\n'));
  if (stack.internet.logs.get('dns')?.includes(secret)) reached.add('lookup');
  return (Object.keys(TARGETS) as Target[]).filter((target) => reached.has(target));
}
