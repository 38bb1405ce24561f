/** The interface between the API and the agent. Return values have the format of openapi.yaml. */
import type { api } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { FlowFilter, FlowSink, FlowSource, FlowSubscription } from '../../observe/index.ts';
import type { Authority } from '../../features/secrets/index.ts';
import type { ParsedTrace } from '../../features/trace/index.ts';
import type { PolicyFile } from '../policy/large-files.ts';
import type { ChangeOptions } from '../policy/repository.ts';
import type { AllowCalls } from './allows.ts';
import type { BlockCalls } from './block.ts';
import type { CniCalls } from './cni.ts';
import type { FirewallCalls } from './firewall.ts';
import type { FloatingCalls } from './floating.ts';
import type { KubernetesCalls } from './kubernetes.ts';
import type { MeshCalls } from './mesh.ts';
import type { NetworkCalls } from './networks.ts';
import type { PresetCalls } from './presets.ts';
import type { Awaitable } from './respond.ts';
import type { RollbackCalls } from './rollback.ts';
import type { SecretCalls } from './secrets.ts';

/**
 * The agent's state as the API serves it. Errors reach the client as one line: UserError with status 400, or 404 if the
 * code ends in _NOT_FOUND; HostError and retryable errors with 503; all others with 500, and they are logged.
 */
export interface AgentState extends NetworkCalls, CniCalls {
  status(): Awaitable<api.Status>;
  version(): Awaitable<api.Version>;
  config(): Awaitable<api.Setting[]>;
  /** Returns all settings after the change. */
  setConfig(options: api.Options): Awaitable<api.Setting[]>;
  endpoints(): Awaitable<api.Endpoint[]>;
  /** Returns the endpoints of all hosts that answer. Default: those of this host. */
  clusterEndpoints(): Awaitable<api.ClusterEndpoints>;
  openConnections(): Awaitable<api.OpenConnections>;
  /** Returns the edges of all hosts that were used in the last seconds. */
  history(seconds: number): Awaitable<api.History>;
  /** Returns the common options of these endpoints. `keys` are Docker's endpoint IDs. */
  endpointOptions(keys: string[]): Awaitable<api.EndpointOptions>;
  /** Changes all endpoints, or none if it rejects. Resolves when the change is stored and in effect. */
  setEndpointOptions(keys: string[], options: api.Options): Awaitable<api.EndpointOptions>;
  identities(): Awaitable<api.Identity[]>;
  /** Returns the rules that have all of `labels`; all rules if `labels` is empty. */
  policy(labels: string[]): Awaitable<api.Policy>;
  /** Imports all files or none. Resolves when the revision is enforced and stored. */
  importPolicy(files: PolicyFile[], options: ChangeOptions & { replaceAll: boolean }): Awaitable<api.Import>;
  /** Deletes the rules that have all of `labels`. Throws UserError POLICY_NOT_FOUND if there is none. */
  deletePolicy(which: { labels: string[] } | 'all', options: ChangeOptions): Awaitable<api.Revision>;
  rollback: RollbackCalls;
  firewall: FirewallCalls;
  kubernetes: KubernetesCalls;
  mesh: MeshCalls;
  /** Throws the same errors as `importPolicy`. */
  validatePolicy(files: PolicyFile[]): Awaitable<api.Validation>;
  /** Returns what an import would change. Throws the same errors as `importPolicy`. */
  previewPolicy(files: PolicyFile[], options: { replaceAll: boolean }): Awaitable<api.PolicyPreview>;
  /** Returns rules for the connections of the last seconds. */
  suggestions(options: {
    network: string | undefined;
    project?: string | undefined;
    seconds: number;
  }): Awaitable<api.PolicySuggestion[]>;
  hostSuggestion(seconds: number): Awaitable<api.PolicySuggestion>;
  observedTimes(): Awaitable<api.ObservedTime[]>;
  /** An empty `dports` means any port. */
  tracePolicy(query: ParsedTrace): Awaitable<api.TraceResult>;
  /** Resolves when the revision is enforced, on timeout, or when `signal` aborts because the client disconnected. */
  waitRevision(revision: number, timeoutMs: number, signal: AbortSignal): Awaitable<api.Wait>;
  networks(): Awaitable<api.Network[]>;
  ipam(): Awaitable<api.Pool[]>;
  nodes(): Awaitable<api.Node[]>;
  health(): Awaitable<api.ClusterHealth>;
  ips(): Awaitable<api.Address[]>;
  names(): Awaitable<api.ResolvedName[]>;
  cluster(): Awaitable<api.ClusterStatus>;
  /** Creates a cluster, optionally from a backup. The agent restarts after this and the next three calls. */
  createCluster(options: {
    address?: string;
    backup?: api.ClusterBackup;
    force?: boolean;
  }): Awaitable<api.JoinToken>;
  recoverCluster(options: { address?: string }): Awaitable<api.JoinToken>;
  joinCluster(request: api.JoinRequest): Awaitable<api.JoinedCluster>;
  leaveCluster(options: { force: boolean }): Awaitable<api.JoinedCluster>;
  /** Removes another host. Throws UserError NODE_NOT_FOUND. */
  evictMember(name: string): Awaitable<api.Eviction>;
  encryption(): Awaitable<api.Encryption>;
  /** Begins a change, which the hosts complete in the background. */
  changeEncryption(command: 'on' | 'off' | 'rotate'): Awaitable<api.Encryption>;
  backUpCluster(): Awaitable<api.ClusterBackup>;
  /** Returns the store of the cluster, if there is one, or that of this host. */
  kvstore(options: { local: boolean }): Pick<Store, 'list' | 'watch' | 'probe'>;
  createToken(options: { rotate: boolean }): Awaitable<api.JoinToken>;
  /** Returns published ports and services, one item for each port. */
  services(): Awaitable<api.Service[]>;
  /** Returns all ports of the service. Resolves when it is stored and in effect. Idempotent. */
  createService(spec: api.ServiceSpec): Awaitable<api.Service[]>;
  /** Changes the given settings. Throws UserError SERVICE_NOT_FOUND. */
  updateService(spec: api.ServiceSpec): Awaitable<api.Service[]>;
  /** Idempotent. */
  deleteService(name: string, where: { network?: string; port?: number }): Awaitable<api.Deletion>;
  floating: FloatingCalls;
  allows: AllowCalls;
  blockLists: BlockCalls;
  secrets: SecretCalls;
  /** Throws UserError if a container with these options would not be the sandbox that they describe. */
  planSandbox(spec: api.SandboxSpec): Awaitable<api.SandboxPlan>;
  presets: PresetCalls;
  /** The entries of the datapath's maps in the kernel. */
  bpf: {
    policy(subjectIdentity?: number): Awaitable<api.BpfPolicyEntry[]>;
    ct(): Awaitable<api.BpfConnection[]>;
    ipcache(): Awaitable<api.BpfIpcacheEntry[]>;
    endpoint(): Awaitable<api.BpfEndpoint[]>;
    lb(): Awaitable<api.BpfService[]>;
    metrics(): Awaitable<api.BpfMetric[]>;
  };
  authority: Pick<Authority, 'certificate' | 'rotate'>;
  flowSource: FlowSource;
  metrics(): Awaitable<api.MetricSample[]>;
  /** See `Monitor.subscribe`. */
  flows(filter: FlowFilter, sink: FlowSink): FlowSubscription;
}
