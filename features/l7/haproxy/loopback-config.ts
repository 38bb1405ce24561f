/**
 * The part of HAProxy's configuration for servers on the host's loopback device, which no packet of a container or of
 * the proxy can reach. The agent relays both connections over Unix sockets (../loopback.ts):
 *
 *     container ─► agent ─► frontend of the slot ─► backend loopback ─► agent ─► 127.0.0.1 of the host
 *
 * On both, the PROXY protocol has the container's address as the source and the loopback address as the destination. On
 * the first, it also has the number of the slot, which selects the rules.
 */
import { listenerSocket } from './answers-config.ts';

/** The name of the backend, and of the socket at which the agent listens. */
export const LOOPBACK = 'loopback';
/** The condition that a request has come from the agent. */
export const IS_LOOPBACK = '{ fc_rcvd_proxy } { dst 127.0.0.1 ::1 }';
export const LOOPBACK_SERVERS = [
  'use-server h2 if { fc_http_major eq 2 }',
  `server h1 ${listenerSocket(LOOPBACK)} send-proxy proto h1`,
  `server h2 ${listenerSocket(LOOPBACK)} send-proxy proto h2 weight 0`,
];

/** Returns the name of the socket at which a frontend takes connections from the agent. */
export function relayedListener(frontend: string): string {
  return `relayed-${frontend}`;
}
