/** The usual TCP ports of the web. weir assumes HTTP or TLS on them, also if no rule names the protocol. */

export const HTTP_PORT = 80;
export const HTTPS_PORT = 443;
export const TLS_PORTS: readonly number[] = [HTTPS_PORT, 8443];
/** On these ports the proxy denies a name of `weir.egress-deny`. On the others, the datapath denies its addresses. */
export const WEB_PORTS: readonly number[] = [HTTP_PORT, ...TLS_PORTS];
