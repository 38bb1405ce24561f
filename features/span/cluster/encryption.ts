/** The commands and the status of the encryption between hosts. */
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
import type { Cluster, Questions } from '../../../cluster/index.ts';
import {
  type Datapath,
  type HostEncryption,
  SandboxRoutes,
  usableMtu,
} from '../../../network/datapath/index.ts';
import type { Endpoints, Networks, Runtime } from '../../../network/endpoint/index.ts';
import { missingPlace } from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import { rulesNeedingEncryption } from '../../../policy/index.ts';
import type { Encryption } from '../encryption/encryption.ts';
import type { Command as EncryptionCommand, Setting as EncryptionSetting } from '../encryption/setting.ts';
import type { ClusterHosts } from '../hosts.ts';
import { requireCluster } from './cluster-view.ts';

const QUESTION = 'wireguard';
const ANSWER_MS = 10_000;
const POLL_MS = 100;
const MAX_REASONS = 3;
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

/** Answers whether this host can use WireGuard, has the line of `weir status`, and adapts running containers. */
export function openEncryptionReports(parts: Sources): Subsystem {
  const { encryption, questions } = parts;
  if (encryption === undefined) return {};
  questions.handle(QUESTION, () => canEncrypt(encryption));
  const status = {
    encryption: () => deniedPeers(parts) ?? encryptionStatus(createEncryption(parts), hasOtherCause(parts)),
  };
  return { status, ...backgroundTasks(parts.supervisor, [containerMtuTask(parts)]) };
}

/** Returns the calls of the API. */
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
    getEncryption: () => createEncryption(parts),
    startEncryption: (call) => change(call, 'on'),
    stopEncryption: (call) => change(call, 'off'),
    rotateKeys: (call) => change(call, 'rotate'),
  };
}

/**
 * Answers another host's question whether this one can encrypt. An answer has only the message of an error, so that
 * includes the hint.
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
  return createEncryption(parts);
}

/** Waits until new hosts can be asked. A host publishes its key for questions shortly after it has joined. */
async function keysOfNewHosts({ hosts }: Sources): Promise<void> {
  const isMissing = (): boolean => [...hosts!.peers.values()].some(({ publicKey }) => publicKey === '');
  for (let waited = 0; waited < ANSWER_MS && isMissing(); waited += POLL_MS) await sleep(POLL_MS);
}

async function requireAllHosts(parts: Sources): Promise<void> {
  const { encryption, questions, config } = parts;
  await keysOfNewHosts(parts);
  const names = [config.nodeName, ...questions.others];
  const answers = await Promise.allSettled([
    canEncrypt(encryption!),
    ...questions.others.map((name) => questions.ask(name, QUESTION, {}, ANSWER_MS)),
  ]);
  const reasons = answers.flatMap((answer, index) =>
    answer.status === 'rejected' ? `${names[index]}: ${(answer.reason as Error).message}` : [],
  );
  if (reasons.length > 0)
    throw new HostError('NO_WIREGUARD', `encryption stays off, because of ${summarize(reasons)}`, {
      hint: 'all hosts must run, with this version of weir and with WireGuard',
    });
}

function summarize(reasons: readonly string[]): string {
  const more = reasons.length - MAX_REASONS;
  return [...reasons.slice(0, MAX_REASONS), ...(more > 0 ? [`${more} more hosts`] : [])].join('; ');
}

function createEncryption(parts: Sources): api.Encryption {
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
    state: phase === 'accepting' ? 'stopping' : phase,
    hosts: hosts.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
  };
}

function hostProgress(
  setting: EncryptionSetting | undefined,
  host: HostEncryption | undefined,
  isAbsent: boolean,
): Pick<api.HostEncryption, 'ready' | 'message'> {
  if (setting === undefined) return { ready: false, message: '' };
  if (host?.completed === setting.step || (setting.phase === 'off' && !host?.keys.length))
    return { ready: true, message: '' };
  if (host === undefined) return { ready: false, message: 'has an older version of weir: upgrade it' };
  if (isAbsent) return { ready: false, message: 'is not reachable: start it, or use `weir cluster evict`' };
  return { ready: false, message: host.problem ?? '' };
}

/** Warns about rules that require authentication while the encryption is off. */
function deniedPeers({ encryption, datapath, hosts }: Sources): api.Component | undefined {
  if (encryption?.setting.current?.phase !== 'off' || !hosts?.peers.size) return undefined;
  const rules = rulesNeedingEncryption(datapath.enforcement.compiled).map((number) => `rule ${number}`);
  if (rules.length === 0) return undefined;
  const shown = rules.slice(0, MAX_REASONS).join(', ') + (rules.length > MAX_REASONS ? ' and others' : '');
  return {
    state: 'warning',
    message: `off, so peers on other hosts are denied where authentication is required (${shown}): run \`weir cluster encryption on\``,
  };
}

/** Whether another line of the status explains why hosts cannot be reached. */
function hasOtherCause(parts: Sources): boolean {
  return missingPlace(parts) !== undefined || (parts.hosts?.health.inOtherCluster.size ?? 0) > 0;
}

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
 * Lowers the MTU of running containers on networks of the cluster when encryption needs more of each packet. A network
 * that has an MTU of its own keeps it. Its containers learn the smaller one from ICMP messages.
 */
export function containerMtuTask({ datapath, networks, endpoints, runtime }: MtuSources): TaskOptions {
  const sandboxes = new SandboxRoutes((sandbox) => runtime.namespaceOf(sandbox));
  /** The limit that each endpoint has got from this process. */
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
      if (!isSpanned || owner === undefined || limits.get(endpoint) === mtu) continue;
      if (networks.find(networkId)?.mtu !== undefined) continue;
      // the host's side first, because a veth pair drops packets that are too large for the receiving end
      datapath.endpoints.limitMtu(key, mtu);
      const sandbox = endpoints.sandboxOf(address);
      if (sandbox !== undefined && sandboxes.limitMtu(sandbox, address, mtu)) limits.set(endpoint, mtu);
    }
    return CHECK_MS;
  };
  return { name: 'lower the MTU of containers', run };
}
