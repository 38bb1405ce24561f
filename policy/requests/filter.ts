/** The rules on requests that apply to one side of a connection. */
import type { DeniedSite, HttpRule, KafkaRule, SecretName } from '../rule.ts';

export interface Clause<Match> {
  /** 1-based position of the rule that contains it. */
  rule: number;
  match: Match;
}

/** What a rule demands of the requests inside TLS. */
export interface Inside {
  /** Never empty: `{}` allows every request. */
  http: HttpRule[];
  /** The pattern is a DNS name of the rule, so the server's address must be one to which the name has resolved. */
  isResolved: boolean;
  /** With `isResolved`: the name must also match one of these patterns. */
  serverNames?: string[];
  /** Set by `weir.inspect`: no plain clause lifts this one, but it is not for the names of these patterns. */
  except?: readonly string[];
  /** The connection is to port 443 of a DNS name, or to another one that is inspected. */
  isHttps?: true;
  /** Whether the server gets TLS: with `isHttps` or `originatingTLS`. */
  hasOrigin: boolean;
  /** Default: a certificate of weir's authority. */
  terminatingTLS?: SecretName;
  /** Default: the host's roots. */
  originatingTLS?: SecretName;
}

/** `match` is a pattern of server names. The empty one stands for any name or none; no engine gets it. */
export interface NameClause extends Clause<string> {
  inside?: Inside;
  /** It is a server name of a policy file, and so lets no other protocol than TLS pass. */
  isTlsOnly?: true;
}

/**
 * A request passes if a clause of each layer matches it. So a filter without layers allows everything, and an empty
 * layer nothing. Filters are plain data, and can be compared and sent as JSON.
 */
export type RequestFilter = Limits &
  (
    | { kind: 'http'; layers: Clause<HttpRule>[][]; originatingTLS?: SecretName }
    | { kind: 'kafka'; layers: Clause<KafkaRule>[][] }
    | {
        kind: 'tls';
        layers: NameClause[][];
        /** Those of the client's label. They allow nothing, but the proxy opens the TLS of their names. */
        secrets?: string[];
        /** The port of the connections that get `secrets`. Default: 443. */
        secretPort?: number;
        /** The other secrets of that label, which this host does not have. */
        missing?: string[];
        /**
         * Lists of selectors of DNS names. Unless the proxy opens a name that has resolved to the server's address, a name of
         * each list must have. Only the datapath's filters have it.
         */
        unopenedAt?: string[][];
      }
  );

interface Limits {
  /** The entries of the client's `weir.egress-deny`. They come before all layers. */
  denied?: readonly Clause<DeniedSite>[];
  /** How many of the last layers only restrict, as the rules of a network or an image do. Only egress has it. */
  limits?: number;
}

export type RequestKind = RequestFilter['kind'];
export type HttpFilter = Extract<RequestFilter, { kind: 'http' }>;
export type TlsFilter = Extract<RequestFilter, { kind: 'tls' }>;
