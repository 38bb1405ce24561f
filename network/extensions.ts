/**
 * The extension points through which features and container runtimes add behaviour to the code in network/. That code
 * must not import them, so they register functions here instead. For example, the feature for floating addresses
 * (addresses of services that can move between hosts) fills `floatingAddresses`, and the registry of services calls
 * whatever it finds there.
 *
 * The agent opens its subsystems one after the other when it starts.
 */
import { type api, type Call, ExtensionPoint } from '../base/core/index.ts';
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

/** A function that takes an implementation, and returns one that adds behaviour around it. */
type Wrapper<T> = (inner: T) => T;

/**
 * The extension points. A point with a single contributor is an `ExtensionPoint`, and a point with several is an array.
 * A subsystem makes its contribution while it opens.
 *
 * Some points are read while another subsystem opens, so the contribution must be there by then. The comment of such a
 * point names the reading subsystem, and each contributor must list that subsystem in its `precedes`.
 */
export class Extensions {
  /** A range of destinations for which traffic is not masqueraded. `datapathSubsystem` reads it. */
  readonly nativeCidr = new ExtensionPoint<string>('nativeCidr');
  /** The proxy that enforces rules on requests. `policyLabelsSubsystem` reads it. */
  readonly requestProxy = new ExtensionPoint<RequestProxy>('requestProxy');
  /** A function that returns the patterns of the DNS names that a secret is for. */
  readonly secretNames = new ExtensionPoint<(secret: string) => readonly string[] | undefined>('secretNames');

  /** A check that throws if the host cannot accept the imported rules. */
  readonly ruleCheck = new ExtensionPoint<(rules: readonly Rule[]) => void>('ruleCheck');
  /** A wrapper around the step that puts imported rules into force. */
  readonly ruleWriter = new ExtensionPoint<Wrapper<(rules: readonly Rule[]) => void>>('ruleWriter');
  /** A wrapper around the step that loads the stored rules. */
  readonly ruleLoader = new ExtensionPoint<Wrapper<(policy: PolicyRepository) => Promise<void>>>(
    'ruleLoader',
  );
  /** A function that describes what imported rules select. */
  readonly ruleReports = new ExtensionPoint<
    (policy: CompiledPolicy, rules: readonly Rule[]) => Promise<api.RuleReport[]>
  >('ruleReports');
  /** A function that waits a moment for other hosts to enforce a revision, and names the living ones that do not. */
  readonly hostsBehind = new ExtensionPoint<(revision: number) => Promise<string[]>>('hostsBehind');
  /** Functions that return warnings for the line `policy` of `weir status`. */
  readonly policyWarnings: (() => (string | undefined)[])[] = [];
  /**
   * A function that keeps or undoes other changes that wait for `weir policy confirm`. It resolves to whether it had any.
   */
  readonly pendingChanges = new ExtensionPoint<
    (outcome: 'confirm' | 'undo', audit: Call<'confirmPolicy'>['audit']) => Promise<boolean>
  >('pendingChanges');
  /** Steps that run one after the other, just before the restored state is put into force. */
  readonly beforeCommit: (() => void | Promise<void>)[] = [];

  /** The runtime that is responsible for all containers that `otherRuntime` does not have. `runtimeSubsystem` reads it. */
  readonly defaultRuntime = new ExtensionPoint<Runtime>('defaultRuntime');
  /** A second runtime, which is responsible for its own containers. `runtimeSubsystem` reads it. */
  readonly otherRuntime = new ExtensionPoint<{
    before: Wrapper<Runtime>;
    hasContainer: (id: string) => boolean;
  }>('otherRuntime');
  /** Wrappers around the calls with which a container joins and leaves a network. `endpointsSubsystem` reads them. */
  readonly memberships: Wrapper<Membership>[] = [];
  /** The checks of labels among `memberships`, which throw, for finding out beforehand whether a container can join. */
  readonly labelChecks: ((labels: Record<string, string>) => void)[] = [];
  /** Whether a container is on one of Docker's bridges, and rules hold there. */
  readonly isBridged = new ExtensionPoint<(containerId: string) => boolean>('isBridged');
  /** A wrapper around the datapath's calls for endpoints. `endpointsSubsystem` reads it. */
  readonly endpointDatapath = new ExtensionPoint<Wrapper<EndpointDatapath>>('endpointDatapath');
  /** A function that returns the containers of other hosts with their DNS names. `endpointsSubsystem` reads it. */
  readonly remoteNames = new ExtensionPoint<NonNullable<EndpointsOptions['remoteNames']>>('remoteNames');
  /** Functions that return additional identity labels for a container, from its addresses. */
  readonly addressLabels: NonNullable<EndpointsOptions['addressLabels']>[] = [];
  /**
   * A function that returns the identity label that `weir allow` has added for the container in a network namespace.
   */
  readonly allowIn = new ExtensionPoint<NonNullable<EndpointsOptions['allowIn']>>('allowIn');
  /** A function that returns the containers of other hosts. The point is empty on a single host. */
  readonly remoteContainers = new ExtensionPoint<() => { node: string; address: string; identity: number }[]>(
    'remoteContainers',
  );
  /** A check that rejects if a cluster-wide network is in use on another host. */
  readonly networkCheck = new ExtensionPoint<(name: string) => Promise<void>>('networkCheck');

  /** The source of floating addresses for services. `servicesSubsystem` reads it. */
  readonly floatingAddresses = new ExtensionPoint<FloatingAddresses>('floatingAddresses');
  /**
   * Services that are not in this host's registry, such as those of Kubernetes, for `weir service list`.
   * `isOfOtherHosts` marks a list of services that only other hosts have. `requireOwn` throws if the named service is
   * in the list and commands must not change it.
   */
  readonly otherServices: {
    list: () => api.Service[];
    isOfOtherHosts?: boolean;
    serviceAt?: ServiceRegistry['serviceAt'];
    requireOwn?: (name: string, verb: 'edit' | 'delete') => void;
  }[] = [];
  /** A wrapper around `weir service delete`. */
  readonly serviceDeleter = new ExtensionPoint<Wrapper<ServiceCommands['delete']>>('serviceDeleter');
}

/** Returns `inner` inside the point's wrapper, or `inner` itself if the point is empty. */
export function wrappedBy<T>(inner: T, { value: wrap }: ExtensionPoint<Wrapper<T>>): T {
  return wrap === undefined ? inner : wrap(inner);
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
