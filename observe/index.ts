/**
 * Delivers datapath events and requests to subscribers, with container names, labels, drop reason and rule.
 *
 * Guarantees: a slow subscriber never slows down the datapath or the agent. It loses events and gets their number.
 * Does not: decide about packets, use Docker, or keep events. It only records which connections and requests there were
 * (`ConnectionLog`). Names come from the caller's `FlowNames`.
 * Note: names are looked up when the event is read, not when the packet passed. If the endpoint was deleted in between,
 * the flow has only its address and identity.
 */
export { ConnectionLog } from './connections.ts';
export type { ConnectionEnds, SeenConnection } from './seen-connection.ts';
export { DROP_NAME_LIMIT, type FlowEvent, type RequestEvent } from './event.ts';
export type { FlowFilter } from './monitor/filter.ts';
export type { FlowNames } from './flow.ts';
export { Monitor } from './monitor/monitor.ts';
export { hasPorts, protocolName } from './protocol.ts';
export type { FlowSink, FlowSubscription } from './monitor/subscription.ts';
export { WallClock } from './wall-clock.ts';
export { monitorStatus } from './status.ts';
export * from './flows/index.ts';
export * from './query/index.ts';
export * from './hubble/index.ts';
export * from './metrics/index.ts';
export * from './records/index.ts';
