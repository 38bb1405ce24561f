/** The interface between the agent and a proxy that enforces rules on requests. */
import type { Listeners, Log, Supervisor } from '../base/index.ts';
import type { Direction, Request, RequestFilter, RequestKind } from '../policy/index.ts';

/** The listener of a slot is on this port plus the slot's number, on 127.0.0.1 and ::1. Same as in bpf/lib/l7/. */
export const FIRST_PORT = 10_000;

/** The numbers of the slots of each kind. */
export const SLOTS: Record<RequestKind, { first: number; count: number }> = {
  http: { first: 1, count: 512 },
  tls: { first: 513, count: 384 },
  kafka: { first: 897, count: 127 },
};

export interface SlotSide {
  filter: RequestFilter;
  /** Requests that the filter denies pass, and are reported. */
  isAudited: boolean;
}

/**
 * The rules for the connections that the datapath gives to one listener: those of the client (egress) and of the server
 * (ingress). At least one is present, and both are of the slot's kind.
 */
export interface Slot extends Partial<Record<Direction, SlotSide>> {
  number: number;
  kind: RequestKind;
}

export interface SocketAddress {
  address: string;
  port: number;
}

/** A request that a proxy has decided on. It has no values of headers or queries, unless the settings ask for them. */
export interface RequestRecord {
  /** Milliseconds since 1970, at the start of the request. */
  time: number;
  client: SocketAddress;
  server: SocketAddress;
  request: Request;
  verdict: 'allowed' | 'denied' | 'audited';
  /** The side that denies the request. If both allow it: ingress, unless only egress has rules. */
  direction: Direction;
  /** As in `RequestVerdict`. */
  rule: number;
  /** Why a request was refused whatever the rules say, such as a dot segment in its path. */
  reason?: string;
  /** `HTTP/1.1`, `HTTP/2` or `gRPC`. */
  protocol?: string;
  /** HTTP status or Kafka error code; absent without an answer. */
  status?: number;
  /** Time until the answer began. */
  latencyMs?: number;
}

export interface EngineOptions {
  /** Path of the network namespace in which the proxy runs. Every address is local there. */
  namespace: string;
  /** A folder for this engine alone. It outlasts the agent, but not a reboot. */
  folder: string;
  /** Whether records contain the values of headers and queries. */
  recordsValues: boolean;
  supervisor: Supervisor;
  log: Log;
}

/** A proxy process that outlives the agent. A new engine takes over the process of an earlier one. */
export interface Engine {
  readonly onRequest: Listeners<[record: RequestRecord]>;
  /** Called with the number of records that were lost. */
  readonly onLost: Listeners<[count: number]>;
  /** Why the proxy does not work, or has been restarted recently; undefined if all is well. */
  readonly problem: string | undefined;
  /**
   * Resolves when the next request in each slot obeys these rules, and all other slots deny everything. Starts the
   * proxy if necessary, and keeps it running. Calls do not overlap.
   */
  apply(slots: readonly Slot[]): Promise<void>;
  /** Ends the proxy after the requests that are in progress, and resolves when it is gone. Idempotent. */
  stop(): Promise<void>;
  /** Leaves the proxy running. */
  close(): Promise<void>;
}
