/** What `Endpoints` (endpoints.ts) and its helpers need from the rest of the agent. */
import type { Log } from '../../base/core/index.ts';
import type { AliasOptions } from './container-aliases.ts';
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
    Pick<AliasOptions, 'aliasLabels' | 'denials'> {
  runtime: Pick<Runtime, 'containerIn' | 'identify'> & AliasOptions['runtime'];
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
  /** Resolves when the rules of a new endpoint hold on other hosts. Its identity may change meanwhile. */
  confirmJoin?: (key: string) => Promise<void> | undefined;
  /** Called for each address when its container is known. */
  onOwner?: (address: string, container: { id: string; name: string }) => void;
}
