/**
 * Enforces L7 rules: rules that restrict HTTP, gRPC or Kafka requests or TLS server names, and not only ports. The
 * datapath redirects connections with such rules to proxies in a network namespace of their own. Start reading at
 * requests.ts and engine.ts.
 *
 * Guarantees: a server sees no byte of a denied request. Without a proxy, nothing passes. The proxies keep running when
 * the agent ends.
 */
export type { RequestRecord } from './engine.ts';
export type { Engine, Slot, SlotSide } from './engine.ts';
export { FIRST_PORT, TERMINATING, UNTRUSTED } from './engine.ts';
export { openEnvoy } from './envoy/index.ts';
export { findHaproxy, openHaproxy } from './haproxy/index.ts';
export { proxyComparisons } from './comparisons.ts';
export { LoopbackProxy, loopbackSlot } from './loopback.ts';
export { stopProxyProcess } from '../../base/process/index.ts';
export { Requests } from './requests.ts';
export type { ProxyAccess } from './upstream/control.ts';
export { requestPublisher } from './request-events.ts';
