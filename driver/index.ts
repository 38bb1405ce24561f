/**
 * The network driver for Docker: the NetworkDriver calls of the plugin protocol, and a client of Docker's API for
 * names, labels and events that the protocol does not provide.
 *
 * Guarantees: a call is answered after its result is stored and active in the datapath. A call that fails changes
 * nothing. Calls can be repeated. No call waits longer than 200 ms for Docker's API while dockerd starts, or 5 s later. A
 * container whose labels are unknown has the identity `init`.
 *
 * Caution: dockerd locks a container during driver calls, so a request for that container's details would never return.
 */
export { ContainerStates, type ContainerState } from './client/container-states.ts';
export { DockerClient } from './client/docker-client.ts';
export type { ConnectedContainer, ContainerSummary } from './client/running-containers.ts';
export { readSwarmServices } from './client/swarm-services.ts';
export { releaseLostAddresses } from './client/lost-addresses.ts';
export * from './files/index.ts';
export { removeInterrupted } from './plugin/interrupted-calls.ts';
export { hasDescriptorStore, keptSocket, listenForDocker, refuseCalls } from './plugin/plugin-socket.ts';
export type { DockerImage } from './client/docker-client.ts';
export { coverSlowStart } from './plugin/slow-start.ts';
export { createNetworkDriver, type NetworkDriverOptions } from './plugin/network-driver.ts';
export { createPluginApp, type PluginAppOptions } from './plugin/app.ts';
export { Reconciler, type ReconcilerOptions } from './client/reconciler.ts';
export { withinMs } from './client/time-limit.ts';
export { GuestSync } from './client/guest-sync.ts';
export { LabelSync } from './client/label-sync.ts';
export { type LabelledContainer, OwnLabels } from './labels/own-labels.ts';
export * from './socket/index.ts';
export { compareDockerPorts, compareDockerRules } from './comparisons.ts';
export { DockerRuntime } from './runtime.ts';
export { dockerStatus } from './status.ts';
export { NetworkCommands, driverName } from './network-routes.ts';
export { unprotected } from './subsystems/client.ts';
export { dependentProjects } from './dependent-projects.ts';
export { checkEndpointOptions } from './plugin/options.ts';
export type { Attached, SiblingNames } from './files/docker-names.ts';
