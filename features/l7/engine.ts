/** The interface between the agent and a proxy that enforces rules on requests. */
import type { Listeners, Log, Supervisor } from '../../base/core/index.ts';
import type { Direction, HttpRule, Request, RequestFilter, RequestKind } from '../../policy/index.ts';
import type { ProxyProcess } from './process.ts';

/** The listener of a slot is on this port plus the slot's number, on 127.0.0.1 and ::1. Same as in bpf/lib/l7/. */
export const FIRST_PORT = 10_000;

/** The numbers of the slots of each kind. */
export const SLOTS: Record<RequestKind, { first: number; count: number }> = {
  /** @limit L7 | combinations of client and server rules for HTTP | Connections of further ones are dropped. */
  http: { first: 1, count: 512 },
  /** @limit L7 | combinations of client and server rules for SNI | Connections of further ones are dropped. */
  tls: { first: 513, count: 384 },
  /** @limit L7 | combinations of client and server rules for Kafka | Connections of further ones are dropped. */
  kafka: { first: 897, count: 127 },
};

/**
 * The slots for TLS that can have a second listener, which ends TLS itself. Its number is the slot's plus `offset`. Each
 * needs memory for its certificates, so there are few.
 */
export const TERMINATING = { first: 865, count: 32, offset: 1024 };

export function isTerminatingSlot(number: number): boolean {
  return number >= TERMINATING.first && number < TERMINATING.first + TERMINATING.count;
}

/** The reason in the record of a handshake whose client has rejected the certificate. */
export const UNTRUSTED = "the client does not trust the proxy's certificate";

export interface SlotSide {
  filter: RequestFilter;
  /** Requests that the filter denies pass, and are reported. */
  isAudited: boolean;
  /** A further item of the client's `weir.egress` may not allow what the filter denies, so a denial suggests none. */
  isLimited?: true;
}

/** The TLS that the proxy opens to a server, whose certificate must be valid for the name. All texts are PEM. */
export interface Origin {
  /** Default: `EngineOptions.roots`. */
  authority?: string;
  /** Certificates and key with which the proxy authenticates. */
  client?: string;
}

export interface SiteName {
  /** With `addresses`, a server name. Without, a pattern; the empty one stands for any name or none. */
  name: string;
  /** The addresses to which the name has resolved. Server name, host of each request and address must agree. */
  addresses?: string[];
  /** PEM of the certificates and their key. */
  certificate: string;
}

/** A header that takes the place of the client's. Its value must appear in no record, message or log. */
export interface SecretHeader {
  secret: string;
  name: string;
  value: string;
  /** The only requests that get it; none with an `AMBIGUOUS_PATH`. Default: all. */
  paths?: HttpRule[];
}

/**
 * Names whose TLS the proxy ends, and which have the same rules. The filters are of the kind `http`; a site may have
 * none. Without an origin, the server gets plain HTTP.
 */
export interface Site extends Partial<Record<Direction, SlotSide>> {
  names: SiteName[];
  headers: SecretHeader[];
  origin?: Origin;
}

/**
 * The rules for the connections that the datapath gives to one listener: those of the client (egress) and of the server
 * (ingress). At least one is present, and both are of the slot's kind. A header match with a `secret` has its `value`.
 */
export interface Slot extends Partial<Record<Direction, SlotSide>> {
  number: number;
  kind: RequestKind;
  /** Kind `tls`: the first site that fits a handshake gets it. The filters decide on all others, and have no `inside`. */
  sites?: Site[];
  /** Kind `tls`: patterns of names that are refused if no site fits, also in audit mode. */
  opened?: string[];
  /**
   * Kind `tls`: names that the slot has opened earlier, and now lets pass. Requests on their open connections go to the
   * server unchanged, in TLS that is verified with the roots.
   */
  draining?: Required<Omit<SiteName, 'certificate'>>[];
  /** Kind `tls`: the only addresses to which a connection may go that has no site for its name and address. Default: any. */
  unopenedAt?: string[];
  /** Kind `http`: the server gets the requests in TLS, for the name in their host. */
  origin?: Origin;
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
  /** Why a request was refused or failed whatever the rules say, such as a dot segment in its path. */
  reason?: string;
  /** `HTTP/1.1`, `HTTP/2` or `gRPC`. */
  protocol?: string;
  /** HTTP status or Kafka error code; absent without an answer. */
  status?: number;
  /** Time until the answer began. */
  latencyMs?: number;
  /** Only for a request inside TLS: the server name of its handshake; empty for none. */
  serverName?: string;
  /** Names of the secrets that the proxy has put into the request. */
  secrets?: string[];
  /** Names of the headers that did not match a rule with the action `LOG`. */
  mismatches?: string[];
}

export interface EngineOptions {
  /** Path of the network namespace in which the proxy runs. Every address is local there. */
  namespace: string;
  /** A folder for this engine alone. It outlasts the agent, but not a reboot. */
  folder: string;
  /** Whether records contain the values of headers and queries. */
  recordsValues: boolean;
  /** Number of HAProxy's threads, without those for busy clients. */
  threads: number;
  /** Returns the PEM of the authorities that servers' certificates must come from. Asked in each `apply`. */
  roots?: () => string;
  /** Returns the headers that secrets may set, also for names that have not resolved yet. Asked in each `apply`. */
  secretHeaders?: () => string[];
  /** Returns a text for the identity of the container that has an address now; undefined unless it is on this host. */
  identityAt?: (address: string) => string | undefined;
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
  /** Undefined before the first `apply`, and after `close`. */
  readonly process: ProxyProcess | undefined;
  /** Whether the engine needs an `apply` though no rule has changed. An address must wait for that to be used again. */
  readonly isDue?: boolean;
  /**
   * Resolves when the next request in each slot obeys these rules, and all other slots deny everything. Starts the
   * proxy if necessary, and keeps it running. Calls do not overlap.
   */
  apply(slots: readonly Slot[]): Promise<void>;
  /** Returns the listener for new connections of a slot. That of the slot's own number always works too. */
  listenerOf?(slot: number): number;
  /** Ends the proxy after the requests that are in progress, and resolves when it is gone. Idempotent. */
  stop(): Promise<void>;
  /** Leaves the proxy running. */
  close(): Promise<void>;
}
