/** What this folder reads of a running agent. */
import type { api } from '../base/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { Endpoints, Networks } from '../endpoint/index.ts';
import type { IdentityAllocator } from '../identity/index.ts';
import type { LearnedNames } from '../names/index.ts';
import type { ProxyLimits, SecretLookup } from '../policy/index.ts';
import type { ServiceRegistry } from '../service/index.ts';
import type { AddressSources, ClusterContainers, EndpointSources } from '../span/index.ts';

/** An empty `dports` means any port. */
export type ParsedTrace = api.TraceRequest & { dports: api.TracePort[] };

export interface ReportSources {
  config: { nodeName: string; nodeLabels: readonly string[] };
  /** Undefined on a single host. */
  cluster: { nodes: { list(): { name: string; isLocal: boolean; labels?: string[] }[] } } | undefined;
  datapath: Pick<Datapath, 'endpoints' | 'enforcement' | 'ipcache' | 'object' | 'overlay'>;
  identities: Pick<IdentityAllocator, 'list'>;
  networks: Pick<Networks, 'list'>;
  secrets: { get: SecretLookup };
}

export interface SnapshotSources {
  datapath: Pick<Datapath, 'endpoints' | 'ipcache' | 'services'>;
  endpoints: Pick<Endpoints, 'list'>;
  labelsOf: (identity: number) => string[];
}

export interface PreviewSources extends ReportSources, SnapshotSources {
  datapath: ReportSources['datapath'] & Pick<Datapath, 'conntrack' | 'services'>;
  learnedNames: Pick<LearnedNames, 'list'>;
}

export interface TraceSources extends EndpointSources {
  config: EndpointSources['config'] & AddressSources['config'];
  datapath: Pick<
    Datapath,
    'audit' | 'endpoints' | 'enforcement' | 'ipcache' | 'object' | 'services' | 'uplinks'
  >;
  learnedNames: Pick<LearnedNames, 'list' | 'refused'>;
  secrets: { get: SecretLookup };
  requests: { limits(): ProxyLimits };
  services: Pick<ServiceRegistry, 'list'>;
  /** Undefined on a single host. */
  containers: Pick<ClusterContainers, 'others' | 'servicesElsewhere'> | undefined;
}
