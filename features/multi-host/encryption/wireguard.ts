/**
 * Creates and configures WireGuard devices, both for the encryption between the hosts of a cluster and for the mesh
 * between clusters. It uses the kernel's WireGuard, or starts the program wireguard-go if the kernel has none. The
 * program `wg` sets the keys and peers of both kinds.
 */
import { spawn } from 'node:child_process';
import { closeSync, existsSync, readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describeError, HostError, findReplacedFiles } from '../../../base/core/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { ensureSysctl, KernelError, pipeWith } from '../../../base/kernel/index.ts';
import type { Netlink } from '../../../base/kernel/index.ts';
import { findWireguardProcess } from './wireguard-process.ts';

export interface Peer {
  /** The peer's address, as "ADDRESS:PORT". */
  endpoint: string;
  allowedIps: string[];
}

export interface Configuration {
  publicKey: string;
  port: number;
  /** The peers by public key. `handshakeAt` is in seconds since 1970. */
  peers: Map<string, { endpoint: string; hasHandshake: boolean; handshakeAt: number; allowedIps: string[] }>;
}

const PACKAGES = { wg: 'wireguard-tools', 'wireguard-go': 'wireguard-go' } as const;
const TIMEOUT_MS = 10_000;
/**
 * The MTU of the devices. It is large, because the BPF programs limit the packet size for each host. WireGuard uses it
 * only for padding, which is the same for all packet sizes if the MTU is a multiple of 16.
 */
const MTU = 16_384;
/** Makes a new peer start the handshake at once, and keeps stateful firewalls open. */
const KEEPALIVE_SECONDS = '25';
const TEST_DEVICE = 'weir-wgtest';
const POLL_MS = 20;

function searchPath(): string {
  return `${process.env['PATH'] ?? '/usr/bin'}:/usr/sbin`;
}

/**
 * Resolves to the output of a program. Errors never contain it, because the output of `wg` has the private key. `input`
 * is a file descriptor for its standard input.
 * @error NO_WIREGUARD A host cannot use WireGuard, which [encryption](../guides/encryption.md) and a [mesh](mesh.md)
 * need on every host. Each host needs a version of weir that supports encryption, the package `wireguard-tools`, and
 * also `wireguard-go` if its kernel has no WireGuard. `weir cluster encryption on` checks all hosts over TCP port 2482,
 * so it also fails if one does not answer there. Start that host, or remove it with `weir cluster evict`.
 */
function run(program: keyof typeof PACKAGES, args: readonly string[], input?: number): Promise<string> {
  // wireguard-go continues in the background, and must not get the signals of the agent's terminal.
  const child = spawn(program, args, {
    env: { PATH: searchPath() },
    cwd: '/',
    detached: true,
    timeout: TIMEOUT_MS,
    stdio: [input ?? 'pipe', 'pipe', 'pipe'],
  });
  const [output, errors]: [Buffer[], Buffer[]] = [[], []];
  child.stdout?.on('data', (chunk: Buffer) => output.push(chunk));
  child.stderr?.on('data', (chunk: Buffer) => errors.push(chunk));
  return new Promise((resolve, reject) => {
    child.once('error', (error: NodeJS.ErrnoException) => reject(startError(program, error)));
    child.once('close', (code) => {
      const said = Buffer.concat(program === 'wg' ? errors : output).toString();
      const reason = said.trim().split('\n').at(-1) || 'it does not respond';
      if (code === 0) resolve(Buffer.concat(output).toString());
      else reject(new HostError('NO_WIREGUARD', `${program} has failed: ${reason}`));
    });
  });
}

function startError(program: keyof typeof PACKAGES, error: NodeJS.ErrnoException): HostError {
  if (error.code !== 'ENOENT')
    return new HostError('NO_WIREGUARD', `start ${program}: ${describeError(error)}`);
  const missing = program === 'wg' ? 'wg is not installed' : 'the kernel has no WireGuard';
  return new HostError('NO_WIREGUARD', missing, { hint: `install the package ${PACKAGES[program]}` });
}

/**
 * Creates a device, which is down. wireguard-go outlives the agent, and ends when its device is deleted; the device
 * disappears if it ends. Rejects with HostError NO_WIREGUARD.
 */
export async function createDevice(netlink: Netlink, name: string): Promise<void> {
  try {
    netlink.createWireguard(name);
  } catch (error) {
    if (!(error instanceof KernelError && error.errno === 'EOPNOTSUPP')) throw error;
    await run('wireguard-go', [name]);
    // The background process sets the MTU while it starts, which would undo the caller's. It answers only afterwards, so
    // this read waits for that.
    await readDevice(name);
  }
}

/**
 * Creates or repairs a device, and returns its index. Call it before the device has peers, so that no packet reaches
 * the host's stack without passing the BPF program. If its wireguard-go was updated, the device is replaced, and keeps
 * its key and peers.
 */
export async function openDevice(
  netlink: Netlink,
  object: Pick<Datapath['object'], 'attach'>,
  name: string,
): Promise<number> {
  const configuration = await removeOutdated(netlink, name);
  if (netlink.link(name) === undefined) await createDevice(netlink, name);
  const link = netlink.link(name);
  if (link === undefined) throw new Error(`wireguard-go has ended, and device ${name} is missing`);
  ensureSysctl(`net.ipv6.conf.${name}.disable_ipv6`, '1');
  await object.attach('from_wireguard', { name, ifindex: link.index }, 'ingress');
  if (link.mtu !== MTU) netlink.setMtu(link.index, MTU);
  netlink.setLinkUp(link.index);
  for (const section of configuration) await runWithInput(['addconf', name, '/dev/stdin'], section);
  return link.index;
}

/**
 * Deletes a device whose wireguard-go runs an old program. Returns the sections of its configuration, because the store
 * with the peers may be unreachable. Each section is small enough for the buffer of a pipe, through which `openDevice`
 * passes it to `wg`.
 */
async function removeOutdated(netlink: Netlink, name: string): Promise<string[]> {
  const link = netlink.link(name);
  const pid = link?.kind === 'tun' ? findWireguardProcess(name) : undefined;
  if (link === undefined || pid === undefined || findReplacedFiles(pid).length === 0) return [];
  if (
    !searchPath()
      .split(delimiter)
      .some((folder) => existsSync(join(folder, 'wireguard-go')))
  )
    return [];
  const configuration = await run('wg', ['showconf', name]);
  await netlink.deleteLink(link.index);
  // The old process keeps the UDP port and the control socket until it has exited.
  for (let waited = 0; waited < TIMEOUT_MS && existsSync(`/proc/${pid}/fd/0`); waited += POLL_MS)
    await sleep(POLL_MS);
  return configuration.split(/^(?=\[Peer\])/m);
}

/** Passes keys through a pipe: the AppArmor profile of Ubuntu lets `wg` read only the files in /etc/wireguard. */
async function runWithInput(args: readonly string[], text: string): Promise<void> {
  const input = pipeWith(text);
  try {
    await run('wg', args, input);
  } finally {
    closeSync(input);
  }
}

export function wireguardEndpoint(address: string, port: number): string {
  return isIP(address) === 6 ? `[${address}]:${port}` : `${address}:${port}`;
}

/** Rejects with the reason if this host cannot use WireGuard. Calls must not overlap. */
export async function requireWireguard(netlink: Netlink): Promise<void> {
  try {
    if (netlink.link(TEST_DEVICE) === undefined) await createDevice(netlink, TEST_DEVICE);
    await readDevice(TEST_DEVICE);
  } finally {
    const link = netlink.link(TEST_DEVICE);
    if (link !== undefined) await netlink.deleteLink(link.index);
  }
}

/**
 * Reads a device with `wg show dump`. Its first line has the private key, the public key and the port. Each further line
 * has a peer's public key, pre-shared key, endpoint, allowed IPs and last handshake, separated by tabs.
 */
export async function readDevice(name: string): Promise<Configuration> {
  const lines = (await run('wg', ['show', name, 'dump'])).trim().split('\n');
  const [[, publicKey = '', port] = [], ...peers] = lines.map((line) => line.split('\t'));
  const entries = peers.map(
    ([key = '', , endpoint = '', allowed = '', handshake]) =>
      [
        key,
        {
          endpoint,
          hasHandshake: handshake !== '0',
          handshakeAt: Number(handshake),
          allowedIps: allowed.split(','),
        },
      ] as const,
  );
  return { publicKey, port: Number(port), peers: new Map(entries) };
}

export async function setKey(name: string, { file, port }: { file: string; port: number }): Promise<void> {
  await runWithInput(
    ['set', name, 'private-key', '/dev/stdin', 'listen-port', String(port)],
    readFileSync(file, 'utf8'),
  );
}

/** Replaces the peers of a device that has the peers `present`. Those that stay keep their sessions. */
export async function setPeers(
  name: string,
  wanted: ReadonlyMap<string, Peer>,
  present: ReadonlyMap<string, Pick<Peer, 'endpoint'>>,
): Promise<void> {
  const removed = [...present.keys()]
    .filter((key) => !wanted.has(key))
    .flatMap((key) => ['peer', key, 'remove']);
  const changed = [...wanted]
    .filter(([key, { endpoint }]) => present.get(key)?.endpoint !== endpoint)
    .flatMap(([key, { endpoint, allowedIps }]) => [
      ...['peer', key, 'endpoint', endpoint, 'persistent-keepalive', KEEPALIVE_SECONDS],
      // The allowed IPs are set only for new peers, because wireguard-go drops packets while it replaces them.
      ...(present.has(key) ? [] : ['allowed-ips', allowedIps.join()]),
    ]);
  if (removed.length + changed.length > 0) await run('wg', ['set', name, ...removed, ...changed]);
}
