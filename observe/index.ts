/**
 * Turns datapath events, DNS queries and requests into flows, with container names, labels, drop reason and rule. It
 * keeps the newest ones (`FlowLog`) and totals for weeks (`History`), and delivers events to subscribers (`Monitor`).
 *
 * A slow subscriber never slows down the datapath or the agent: it loses events, and gets their number. This part does
 * not decide on packets, and does not use Docker; names come from the caller's `FlowNames`.
 *
 * Names are looked up when the event arrives, not when the packet passed or when the flow is read. Flows share their
 * parts, so readers must not change them.
 */
export { ConnectionLog } from './connections.ts';
export type { ConnectionEnds, Named, SeenConnection, WithNames } from './seen-connection.ts';
export type { DnsEvent, FlowEvent, RequestEvent } from './event.ts';
export type { FlowFilter } from './monitor/monitor.ts';
export type { FlowContainer, FlowNames } from './flow.ts';
export { CLIENTS_PER_RANGE, type HostClient, mayBePrivate, privateRangeAround } from './host-clients.ts';
export { assembleFlow, type FlowKind, type Occurrence } from './occurrence.ts';
export { isGeneratedName } from '../base/identity/index.ts';
export { Monitor } from './monitor/monitor.ts';
export { hasPorts, protocolName } from './protocol.ts';
export type { FlowSink, FlowSubscription } from './monitor/monitor.ts';
export { monitorStatus } from './status.ts';
export * from './flows/index.ts';
export * from './history/index.ts';
export * from './query/index.ts';
export * from './metrics/index.ts';
export { cachedForBatch } from './flows/flow-names.ts';
export { namedBy, isWritable, isPod } from './named-by.ts';
export { type GivenFlag } from './query/flags.ts';
export { monitorRoutes, flowRoutes } from './routes.ts';
