/** The commands for the host firewall. */
export { addFirewall } from './cli/firewall.ts';
