/**
 * The parts of a running agent that `weir policy suggest` reads to propose rules from recorded connections. Each
 * interface lists only what one step needs: to name the ends of a connection (`NameSources`), to collect this host's
 * records (`ObservationSources`), to collect those of all hosts (`SuggestSources`), and to suggest the rule of the
 * host's firewall (`HostSources`).
 */
import type { api } from '../../base/core/index.ts';
import type { Cluster, Questions } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Networks } from '../../network/endpoint/index.ts';
import type { ClientRecorder, HostFirewall } from '../firewall/index.ts';
import type { LearnedNames } from '../names/index.ts';
import type { ConnectionLog, History } from '../../observe/index.ts';
import type { LookedUp } from './looked-up.ts';

export interface NameSources {
  datapath: Pick<Datapath, 'conntrack' | 'endpoints' | 'enforcement' | 'ipcache' | 'object' | 'overlay'>;
  learnedNames: Pick<LearnedNames, 'all'>;
  connections: Pick<ConnectionLog, 'resolved'>;
}

export interface ObservationSources extends NameSources {
  connections: Pick<ConnectionLog, 'resolved' | 'since'>;
  history: Pick<History, 'connectionsCoverage'>;
  lookedUp?: Pick<LookedUp, 'since'>;
}

export interface SuggestSources extends ObservationSources {
  config: { nodeName: string };
  /** Returns the containers of all hosts with their published ports. */
  listContainers?: () => Promise<api.ListedContainer[]>;
  networks: Pick<Networks, 'list'>;
  /** The cluster; undefined on a single host. */
  cluster: Pick<Cluster, 'nodes'> | undefined;
  questions: Pick<Questions, 'askAll'>;
}

export interface HostSources extends NameSources {
  connections: Pick<ConnectionLog, 'hostClients' | 'resolved' | 'since'>;
  hostFirewall: Pick<HostFirewall, 'host' | 'isClusterHost' | 'mode' | 'policyOf'>;
  hostClients: Pick<ClientRecorder, 'record'>;
}
