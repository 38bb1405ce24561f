/** Where features and container runtimes add to the network, which does not know them. */
import type { api, Call } from '../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../base/feature/index.ts';
import type { CompiledPolicy, Rule } from '../policy/index.ts';
import type {
  EndpointDatapath,
  EndpointsOptions,
  Membership,
  RequestProxy,
  Runtime,
} from './endpoint/index.ts';
import type { PolicyRepository } from './policy/repository.ts';
import type { FloatingAddresses, ServiceCommands, ServiceRegistry } from './service/index.ts';
import { networkSettings } from './settings.ts';

type Wrapper<T> = (inner: T) => T;

/**
 * A subsystem adds to these lists while it opens. If a list is read while another subsystem opens, its comment names that
 * one, and the subsystem that adds has it in `precedes`.
 */
export class Extensions {
  /** Destinations for which traffic is not masqueraded. `datapathSubsystem` reads them. */
  readonly nativeCidrs: string[] = [];
  /** The proxy that enforces rules on requests. `policyLabelsSubsystem` reads it. */
  readonly requestProxies: RequestProxy[] = [];
  /** Return the patterns of the names that a secret is for. */
  readonly secretNames: ((secret: string) => readonly string[] | undefined)[] = [];

  /** Throw if the host cannot accept these rules. */
  readonly ruleChecks: ((rules: readonly Rule[]) => void)[] = [];
  /** Surround the step that puts imported rules into force. */
  readonly ruleWriters: Wrapper<(rules: readonly Rule[]) => void>[] = [];
  /** Surround the step that loads the stored rules. */
  readonly ruleLoaders: Wrapper<(policy: PolicyRepository) => Promise<void>>[] = [];
  /** Describe what imported rules select. */
  readonly ruleReports: ((policy: CompiledPolicy, rules: readonly Rule[]) => Promise<api.RuleReport[]>)[] =
    [];
  /** Return warnings for the line `policy` of `weir status`. */
  readonly policyWarnings: (() => (string | undefined)[])[] = [];
  /** Keep or undo other changes that wait for `weir policy confirm`. Resolve to whether there were any. */
  readonly pendingChanges: ((
    outcome: 'confirm' | 'undo',
    audit: Call<'confirmPolicy'>['audit'],
  ) => Promise<boolean>)[] = [];
  /** Run one after the other, just before the restored state is put into force. */
  readonly beforeCommit: (() => void | Promise<void>)[] = [];

  /** The container runtime that has all containers unless another one does. `runtimeSubsystem` reads it. */
  readonly defaultRuntimes: Runtime[] = [];
  /** Other runtimes, which answer for their own containers. `runtimeSubsystem` reads them. */
  readonly otherRuntimes: { before: Wrapper<Runtime>; hasContainer: (id: string) => boolean }[] = [];
  /** Surround what a container joins when it starts. `endpointsSubsystem` reads them. */
  readonly memberships: Wrapper<Membership>[] = [];
  /** Surround the datapath for endpoints. `endpointsSubsystem` reads them. */
  readonly endpointDatapaths: Wrapper<EndpointDatapath>[] = [];
  /** Return further labels of an identity, by the addresses of its container. */
  readonly addressLabels: NonNullable<EndpointsOptions['addressLabels']>[] = [];
  /** Return what `weir allow` has added to a sandbox. */
  readonly allows: NonNullable<EndpointsOptions['allowIn']>[] = [];
  /** Return the containers of other hosts. Empty on a single host. */
  readonly remoteContainers: (() => { node: string; address: string; identity: number }[])[] = [];
  /** Throw if a network that spans hosts is in use on another one. */
  readonly networkChecks: ((name: string) => Promise<void>)[] = [];

  /** Where services get floating addresses. `servicesSubsystem` reads it. */
  readonly floatingAddresses: FloatingAddresses[] = [];
  /** Services that are not in this host's registry. `requireOwn` throws if commands must not change the named one. */
  readonly otherServices: {
    list: () => api.Service[];
    isOfOtherHosts?: boolean;
    serviceAt?: ServiceRegistry['serviceAt'];
    requireOwn?: (name: string, verb: 'edit' | 'delete') => void;
  }[] = [];
  /** Surround `weir service delete`. */
  readonly serviceDeleters: Wrapper<ServiceCommands['delete']>[] = [];
}

/** Returns `inner` inside all wrappers, the last one outermost. */
export function wrapped<T>(inner: T, wrappers: readonly Wrapper<T>[]): T {
  return wrappers.reduce((result, wrap) => wrap(result), inner);
}

export const extensionsSubsystem = defineSubsystem({
  name: 'extensions of the network',
  needs: [storeSubsystem, networkSettings],
  open: () => ({ extensions: new Extensions() }),
});
