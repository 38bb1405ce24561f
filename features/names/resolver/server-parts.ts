/** What the resolver's three kinds of servers share: in place of Docker's, at a gateway, and for redirected queries. */
import type { BpfMap } from '../../../base/kernel/index.ts';
import type { ResolverMaps } from '../../../bpf/index.ts';
import type { RedirectSockets } from '../../../network/datapath/index.ts';
import type { BlockedQueries } from '../blocked/refusals.ts';
import type { Resolve } from '../proxy/answer.ts';
import type { QueryEnds } from '../proxy/name-rules.ts';
import type { ResolverParts } from './answers.ts';
import type { Clients } from './clients.ts';

export const DNS_PORT = 53;

export interface ServerParts extends ResolverParts {
  maps: ResolverMaps;
  ownSockets: BpfMap;
  clients: Clients;
  blocked: BlockedQueries;
  redirect: RedirectSockets;
  /** Returns the path of a network namespace by its key; undefined if the container has ended. */
  namespaceOf: (key: string | undefined) => string | undefined;
  /** Returns the function that finds the names in weir's map for a container. */
  namesOf: (client: () => { groups: readonly number[]; isPod?: boolean } | undefined) => Resolve;
  /** Logs a response, so that the query appears as a flow. `isOfDocker` means that it is in place of Docker's. */
  report: (response: Buffer, ends: QueryEnds, isOfDocker?: boolean) => void;
}
