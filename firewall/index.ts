/**
 * The firewall of the host: rules on its ports, whichever process or container has them.
 * Guarantees: the table changes in one transaction, outlasts the agent, and can be written from the state folder alone. A
 * host that no rule selects has no table.
 * Note: the table sees neither the host's containers nor the direct way. The programs decide on those, by entries that
 * datapath/ writes from the same rules.
 */
export { FirewallTable } from './firewall-table.ts';
export { HostFirewall } from './host-firewall.ts';
export { NFLOG_GROUP } from './nflog-group.ts';
export { contentOf, FIREWALL_FILE, FIREWALL_MODES, type FirewallMode, readSaved } from './saved-firewall.ts';
export { firewallMetrics, firewallStatus } from './status.ts';
export { exposureOf, otherFirewalls } from './exposure.ts';
export { cutConnections, type FirewallState } from './lockout.ts';
export { isLoopback, type PortSources, type UsedPort, usedPorts } from './ports.ts';
