/** What `Endpoints` (endpoints.ts) and its helpers need from the rest of the agent. */
import type { Log } from '../../base/core/index.ts';
import type { NameOptions } from './container-names.ts';
import type {
  EndpointDatapath,
  IdentitySource,
  LabelFilter,
  Membership,
  Records,
  Runtime,
  SandboxRouting,
} from './contract.ts';
import type { Networks } from './networks.ts';
import type { SandboxOptions } from './sandboxes.ts';

export interface EndpointsOptions
  extends
    Pick<SandboxOptions, 'allowIn' | 'addressLabels' | 'guestLabels'>,
    Pick<NameOptions, 'denials' | 'remoteNames'> {
  runtime: Pick<Runtime, 'containerIn' | 'identify'> & NameOptions['runtime'];
  log: Log;
  records: Records;
  networks: Networks;
  datapath: EndpointDatapath;
  identities: IdentitySource;
  filter: LabelFilter;
  routing: SandboxRouting;
  /** Whether the network namespace of a sandbox still exists. Default: it does. */
  hasNamespace?: (sandbox: string) => boolean;
  meshRanges?: () => readonly string[];
  /** Monotonic milliseconds. */
  now: () => number;
  /** Receives the containers that join and leave networks, for services. */
  membership?: Membership;
  /** Whether the name of a container is part of its identity. Default: never. */
  hasName?: (name: string) => boolean;
  /** Called for each address when its container is known. */
  onOwner?: (address: string, container: { id: string; name: string }) => void;
}
