/** The objects that make up a running agent. Only agent.ts creates them. */
import type { ManagedCluster } from '../cluster/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { AddressClaimants, DockerClient, DockerFiles } from '../driver/index.ts';
import type { Endpoints, Networks, Runtime, PolicyLabels } from '../endpoint/index.ts';
import type { IdentityAllocator } from '../identity/index.ts';
import type { Ipam } from '../ipam/index.ts';
import type { Store } from '../kvstore/index.ts';
import type { Requests } from '../l7/index.ts';
import type { ConnectionLog, FlowLog, History, Monitor } from '../observe/index.ts';
import type { Authority, Renewals, Secrets } from '../secrets/index.ts';
import type { ServiceCommands, ServiceRegistry } from '../service/index.ts';
import type { Environment } from './subsystem.ts';
import type { ClusterContainers } from '../span/index.ts';
import type { ClusterHosts, Encryption, Questions } from '../span/index.ts';
import type { Cluster } from '../cluster/index.ts';
import type { LearnedNames } from '../names/index.ts';
import type { AllowTable } from './allow/allow-table.ts';
import type { PolicyRepository } from './policy/repository.ts';
import type { PolicyRevisions } from './policy/revisions.ts';
import type { HostPresets } from './presets/host-presets.ts';

export interface Parts extends Environment {
  store: Store;
  secrets: Secrets;
  renewals: Renewals;
  authority: Authority;
  identities: IdentityAllocator;
  ipam: Ipam;
  datapath: Datapath;
  policy: PolicyRepository;
  networks: Networks;
  policyLabels: PolicyLabels;
  presets: HostPresets;
  allowTable: AllowTable;
  learnedNames: LearnedNames;
  services: ServiceRegistry;
  serviceCommands: ServiceCommands;
  endpoints: Endpoints;
  runtime: Runtime;
  docker: DockerClient;
  files: DockerFiles;
  claimants: AddressClaimants;
  requests: Requests;
  flowLog: FlowLog;
  questions: Questions;
  monitor: Monitor;
  connections: ConnectionLog;
  history: History;
  revisions: PolicyRevisions;
  labelsOf: (identity: number) => string[];
  /** Undefined on a single host. */
  cluster: Cluster | undefined;
  /** The cluster that weir manages itself, if there is one. */
  managed: ManagedCluster;
  /** Undefined on a single host. */
  containers: ClusterContainers | undefined;
  /** Undefined on a single host. */
  hosts: ClusterHosts | undefined;
  /** Undefined on a single host. */
  encryption: Encryption | undefined;
}
