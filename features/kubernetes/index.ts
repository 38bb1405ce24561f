/**
 * The exports of weir's Kubernetes support, with which weir replaces a node's network plugin and kube-proxy: it
 * connects pods, enforces their policy, and serves Services. All three read the "view", a local cache of the API
 * server's objects.
 *
 * Guarantees: the view has a copy on disk, so pods keep traffic and policy while the API server or the agent is down.
 * An object that cannot be used blocks no other.
 *
 * Caution: the agent loads this folder only on hosts that use it. Other folders import only types from it.
 */
export { View } from './client/view.ts';
export type { AddressFacts } from './services/addresses.ts';
export { specialAddressKind } from './services/addresses.ts';
export { Services } from './services/services.ts';
export { Pods } from './pods/pods.ts';
export { install, podNetworkSpec } from './install/install.ts';
export { findKubeProxy } from './install/kube-proxy.ts';
export { buildManifest } from './install/access.ts';
export { NODES } from './install/nodes.ts';
export { type HostFacts, type NodeFacts, nodeStatus, podObstacle } from './install/status.ts';
export { findRuntimeFolders, runtimeProblem } from './install/runtime.ts';
export { Policies } from './policy/policies.ts';
export { NAMESPACES } from './pods/kinds.ts';
export { EXTERNAL_IPS_LABEL } from './services/frontends.ts';
