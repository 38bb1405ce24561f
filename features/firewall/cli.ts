/** The entry point through which weir's CLI adds `weir firewall`, which restricts who can reach the host's ports. */
export { addFirewall } from './cli/firewall.ts';
