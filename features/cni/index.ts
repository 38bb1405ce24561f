/**
 * The network plugin for container runtimes other than Docker: CNI, and Podman's netavark. They run the program of
 * `relay.c`, which passes each call to the agent.
 *
 * Guarantees: a container gets its interface only with its labels, and its rules are in force before its first packet. A
 * call that fails changes nothing, and calls can be repeated. What a runtime does not remove goes with the container's
 * network namespace.
 */
export { Attachments } from './attachments/attachments.ts';
export { attachmentsStatus } from './attachments/status.ts';
export { AttachmentTable } from './attachments/table.ts';
export { compareOtherPorts, compareOtherRules } from './comparisons.ts';
export { GuestSync } from './guest-sync.ts';
export { InstalledFiles } from './install/installed-files.ts';
export { Installer } from './install/installer.ts';
export { findWorkload } from './labels/sources.ts';
export { Unreported } from './unreported.ts';
export { NetavarkCalls } from './podman/netavark-calls.ts';
export { PodmanNetworks } from './podman/networks.ts';
export { QuadletUnits } from './podman/quadlet.ts';
export { PodmanContainers } from './podman/running.ts';
export { START_HOOK, StartHook } from './podman/start-hook.ts';
export { CniCalls } from './protocol/cni-calls.ts';
export { RELAY_FILES, RelaySocket } from './protocol/relay-socket.ts';
export { RELAY_PROGRAM } from './relay-program.ts';
