/**
 * The firewall of the host: rules on its ports, whichever process or container has them.
 * Guarantees: the table changes in one transaction, outlasts the agent and a flush, and can be written from the state folder alone. A
 * host that no rule selects has no table.
 * Note: the table sees neither the host's containers nor the direct way. The programs decide on those, by entries that
 * network/datapath/ writes from the same rules.
 */
export { ClientRecorder } from './clients/client-recorder.ts';
export { openHostConnections } from './clients/open-connections.ts';
export type { HostConnection } from './clients/translated-connections.ts';
export { FirewallTable } from './firewall-table.ts';
export { HostFirewall } from './host-firewall.ts';
export { savedContent, type FirewallMode, readSaved } from './saved-firewall.ts';
export type { SavedFirewall } from './saved-firewall.ts';
export { type FirewallState } from './lockout-checks.ts';
export { type PortSources, type UsedPort } from './used-ports.ts';
