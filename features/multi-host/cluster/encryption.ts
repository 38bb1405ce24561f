/**
 * The agent's side of `weir cluster encryption`, which turns WireGuard for containers' packets between hosts on or off,
 * or replaces the keys. Before it turns encryption on, this file checks that every host can use WireGuard. It then only
 * changes the cluster's setting, and reports which hosts have completed the change (../encryption/encryption.ts carries
 * it out). It also builds the line of `weir status`, and lowers the MTU of running containers to make room for
 * WireGuard's headers.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type api,
  backgroundTasks,
  type Call,
  describeError,
  HostError,
  type Routes,
  type Subsystem,
  type Supervisor,
  type TaskOptions,
} from '../../../base/core/index.ts';
import { ANSWER_MS, type Cluster, type Questions } from '../../../cluster/index.ts';
import {
  type Datapath,
  type HostEncryption,
  SandboxRoutes,
  usableMtu,
} from '../../../network/datapath/index.ts';
import type { Endpoints, Networks, Runtime } from '../../../network/endpoint/index.ts';
import { addressOfNode, missingJoinedAddress } from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import { rulesNeedingEncryption } from '../../../policy/index.ts';
import { CONSENT, findPublic } from '../encryption/admission.ts';
import type { Encryption } from '../encryption/encryption.ts';
import type { Command as EncryptionCommand, Setting as EncryptionSetting } from '../encryption/setting.ts';
import type { ClusterHosts } from '../hosts.ts';
import { requireCluster } from './cluster-view.ts';

/** The name of the remote call with which a host checks that another one can use WireGuard. */
const QUESTION = 'wireguard';
const NEW_HOST_MS = 10_000;
const POLL_MS = 100;
const MAX_REASONS = 3;
/** The intervals of the task that lowers the MTU of containers: while this host encrypts, and while it does not. */
const [CHECK_MS, IDLE_MS] = [500, 1_000];

interface Sources {
  config: NetworkConfig;
  supervisor: Supervisor;
  datapath: Datapath;
  networks: Networks;
  endpoints: Endpoints;
  runtime: Runtime;
  questions: Questions;
  cluster: Cluster | undefined;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}

/**
 * Registers the handler for other hosts' WireGuard check, provides the line of `weir status`, and lowers the MTU of
 * running containers.
 */
export function openEncryptionReports(parts: Sources): Subsystem {
  const { encryption, questions } = parts;
  if (encryption === undefined) return {};
  questions.handle(QUESTION, () => canEncrypt(encryption));
  const status = {
    encryption: () =>
      authenticationWarning(parts) ??
      exposureStatus(parts) ??
      encryptionStatus(encryptionView(parts), hasOtherCause(parts)),
  };
  return { status, ...backgroundTasks(parts.supervisor, [containerMtuTask(parts)]) };
}

/** Returns the API routes for encryption. */
export function encryptionRoutes(parts: Sources): Routes {
  const change = async (
    { audit }: Pick<Call, 'audit'>,
    command: EncryptionCommand,
  ): Promise<api.Encryption> => {
    const result = await changeEncryption(parts, command);
    audit({ event: 'cluster.encryption', change: command });
    return result;
  };
  return {
    getEncryption: () => encryptionView(parts),
    startEncryption: (call) => change(call, 'on'),
    stopEncryption: (call) => change(call, 'off'),
    rotateKeys: (call) => change(call, 'rotate'),
  };
}

/**
 * Checks whether this host can encrypt. A reply to another host carries only the message of an error, so the hint is
 * put into the message.
 */
async function canEncrypt(encryption: Encryption): Promise<true> {
  try {
    await encryption.check();
    return true;
  } catch (cause) {
    throw new Error(describeError(cause), { cause });
  }
}

/** Begins a change, which the hosts complete in the background. Rejects with HostError NO_WIREGUARD if one cannot. */
async function changeEncryption(parts: Sources, command: EncryptionCommand): Promise<api.Encryption> {
  requireCluster(parts);
  const { setting } = parts.encryption!;
  if (command === 'on' && (setting.current?.phase ?? 'off') === 'off') await requireAllHosts(parts);
  await setting.change(command);
  return encryptionView(parts);
}

/**
 * Waits for at most ten seconds until all hosts can receive requests. A request needs the public key of the receiving
 * agent, which a host publishes only shortly after it has joined.
 */
async function waitForNewHosts({ hosts }: Sources): Promise<void> {
  const isMissing = (): boolean => [...hosts!.peers.values()].some(({ publicKey }) => publicKey === '');
  for (let waited = 0; waited < NEW_HOST_MS && isMissing(); waited += POLL_MS) await sleep(POLL_MS);
}

/** Rejects with HostError NO_WIREGUARD unless every host answers that it can use WireGuard. */
async function requireAllHosts(parts: Sources): Promise<void> {
  const { encryption, questions, config } = parts;
  await waitForNewHosts(parts);
  const [own, { unavailable }] = await Promise.all([
    canEncrypt(encryption!).then(
      () => [],
      (error: Error) => [{ node: config.nodeName, reason: error.message }],
    ),
    questions.askAll(QUESTION, {}, { timeout: { fullMs: ANSWER_MS } }),
  ]);
  const reasons = [...own, ...unavailable].map(({ node, reason }) => `${node}: ${reason}`);
  if (reasons.length > 0)
    throw new HostError('NO_WIREGUARD', `encryption stays off, because of ${summarize(reasons)}`, {
      hint: 'all hosts must run, with this version of weir and with WireGuard',
    });
}

function summarize(reasons: readonly string[]): string {
  const more = reasons.length - MAX_REASONS;
  return [...reasons.slice(0, MAX_REASONS), ...(more > 0 ? [`${more} more hosts`] : [])].join('; ');
}

function encryptionView(parts: Sources): api.Encryption {
  const { node, nodes } = requireCluster(parts);
  const { facts = [], ownEncryption } = parts.datapath.hosts;
  const setting = parts.encryption!.setting.current;
  const others = [...facts].map(([name, { encryption }]) => ({
    name,
    encryption,
    isAbsent: nodes.isAbsent(name) || parts.hosts?.health.isUnreachable(name) === true,
  }));
  const hosts = [{ name: node, encryption: ownEncryption, isAbsent: false }, ...others].map(
    ({ name, encryption, isAbsent }): api.HostEncryption => ({
      name,
      local: name === node,
      implementation: encryption?.implementation ?? '',
      publicKey: encryption?.keys.at(-1)?.publicKey ?? '',
      ...hostProgress(setting, encryption, isAbsent),
    }),
  );
  const { phase = 'unknown' } = setting ?? {};
  return {
    // Encryption is turned off in two phases, which the API shows as one.
    state: phase === 'accepting' ? 'stopping' : phase,
    hosts: hosts.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
  };
}

/** Returns whether a host has completed the current phase, and if not, why. `host` is what it has published. */
function hostProgress(
  setting: EncryptionSetting | undefined,
  host: HostEncryption | undefined,
  isAbsent: boolean,
): Pick<api.HostEncryption, 'ready' | 'message'> {
  if (setting === undefined) return { ready: false, message: '' };
  if (host?.completed === setting.step || (setting.phase === 'off' && !host?.keys.length))
    return { ready: true, message: '' };
  if (host === undefined) return { ready: false, message: 'has not reported its encryption yet' };
  if (isAbsent) return { ready: false, message: 'is not reachable: start it, or use `weir cluster evict`' };
  return { ready: false, message: host.problem ?? '' };
}

/** Warns about rules that require authentication while the encryption is off. */
function authenticationWarning({ encryption, datapath, hosts }: Sources): api.Component | undefined {
  if (encryption?.setting.current?.phase !== 'off' || !hosts?.peers.size) return undefined;
  const rules = rulesNeedingEncryption(datapath.enforcement.compiled).map((number) => `rule ${number}`);
  if (rules.length === 0) return undefined;
  const shown = rules.slice(0, MAX_REASONS).join(', ') + (rules.length > MAX_REASONS ? ' and others' : '');
  return {
    state: 'warning',
    message: `off, so peers on other hosts are denied where authentication is required (${shown}): run \`weir cluster encryption on\``,
  };
}

/** Returns the line of `weir status` while hosts talk in the clear, and one of them has a public address. */
export function exposureStatus(parts: Sources): api.Component | undefined {
  const { encryption, hosts, config } = parts;
  if (encryption?.setting.current?.phase !== 'off' || !hosts?.peers.size) return undefined;
  const exposed = findPublic([
    addressOfNode(parts),
    ...Array.from(hosts.peers.values(), ({ address }) => address),
  ]);
  if (exposed === undefined) return undefined;
  const message = `off, although ${exposed} is a public address, so others can read and forge packets of containers`;
  return config.allowUnencrypted === 'true'
    ? { state: 'ok', message: `${message} (allow-unencrypted)` }
    : { state: 'warning', message: `${message}: run \`weir cluster encryption on\`, or ${CONSENT}` };
}

/** Whether another line of the status explains why hosts cannot be reached. */
function hasOtherCause(parts: Sources): boolean {
  return missingJoinedAddress(parts) !== undefined || (parts.hosts?.health.inOtherCluster.size ?? 0) > 0;
}

/**
 * Returns the line of `weir status`. With `isExplained`, it omits the hosts' problems, because another line has the
 * cause.
 */
function encryptionStatus({ state, hosts }: api.Encryption, isExplained: boolean): api.Component {
  if (state === 'off') return { state: 'ok', message: 'off' };
  if (state === 'unknown')
    return { state: 'warning', message: 'packets to other hosts are dropped until etcd has the setting' };
  const problems = hosts.flatMap(({ name, message }) => (message === '' ? [] : `${name}: ${message}`));
  const own = hosts.find(({ local }) => local)?.implementation;
  const text = own ? `${state}, ${own === 'kernel' ? 'WireGuard of the kernel' : own}` : state;
  return problems.length > 0
    ? {
        state: 'warning',
        message: `${text}; ${isExplained ? 'not all hosts are ready' : summarize(problems)}`,
      }
    : { state: 'ok', message: text };
}

interface MtuSources {
  datapath: Datapath;
  networks: Networks;
  endpoints: Endpoints;
  runtime: Runtime;
}

/**
 * Returns the task that lowers the MTU of running containers on cluster-wide networks when encryption adds its headers.
 * A network with a configured MTU keeps it. Its containers learn the smaller path MTU from ICMP messages.
 */
export function containerMtuTask({ datapath, networks, endpoints, runtime }: MtuSources): TaskOptions {
  const sandboxes = new SandboxRoutes((sandbox) => runtime.namespaceOf(sandbox));
  /** The MTU that this process has already set for each endpoint. */
  const limits = new WeakMap<object, number>();
  const run = (): number => {
    if (!datapath.hosts.isEncrypting) return IDLE_MS;
    const tunnelMtu = datapath.hosts.tunnelMtu();
    for (const endpoint of datapath.endpoints.list()) {
      const {
        key,
        isSpanned,
        owner,
        networkId = '',
        addresses: [address = ''],
      } = endpoint;
      const mtu = usableMtu(tunnelMtu, endpoint.addresses);
      // `isSpanned` marks a cluster-wide network. An endpoint has no owner until its container has joined.
      if (!isSpanned || owner === undefined || limits.get(endpoint) === mtu) continue;
      if (networks.find(networkId)?.mtu !== undefined) continue;
      // The host's side comes first, because a veth pair drops packets that are too large for the receiving end.
      datapath.endpoints.limitMtu(key, mtu);
      // A sandbox is Docker's term for the container's network namespace.
      const sandbox = endpoints.sandboxOf(address);
      if (sandbox !== undefined && sandboxes.limitMtu(sandbox, address, mtu)) limits.set(endpoint, mtu);
    }
    return CHECK_MS;
  };
  return { name: 'lower the MTU of containers', run };
}
