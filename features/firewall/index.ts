/**
 * The firewall of the host: rules on its ports, whichever process or container uses them.
 *
 * Guarantees: the table changes in one transaction, survives the agent and a flush, and can be written from the state
 * folder alone. A host that no rule selects has no table.
 *
 * Note: the table sees neither traffic from the host's containers nor traffic that bypasses the host's stack
 * (`host-routing: direct`). The BPF programs check both, with entries that network/datapath/ writes from the same
 * rules.
 */
export { clearFormerStamps } from './decided-connections.ts';
export { ClientRecorder } from './clients/client-recorder.ts';
export { openHostConnections } from './clients/open-connections.ts';
export type { HostConnection } from './clients/translated-connections.ts';
export { describePort } from './commands.ts';
export { FirewallTable } from './firewall-table.ts';
export { HostFirewall } from './host-firewall.ts';
export { savedContent, type FirewallMode, readSaved } from './saved-firewall.ts';
export type { SavedFirewall } from './saved-firewall.ts';
export { type FirewallState } from './lockout-checks.ts';
export { isLoopback, type PortSources, type UsedPort } from './used-ports.ts';
export { OffloadedConnections } from './offloaded-connections.ts';
