/**
 * Defines what weir's proxy has to enforce when rules restrict HTTP requests, Kafka requests or TLS server
 * names, and not only ports.
 *
 * A "filter" has all such rules for one side of a connection: the client's egress or the server's ingress. It consists
 * of "layers", one for the container's own and the imported rules, and one for each source that only restricts, such as
 * a network's option. A layer is a list of "clauses": alternatives, of which a request must match one.
 *
 * For example, a label allows `GET /a` and `POST /b`, and the network allows `GET`. The filter has a layer with two
 * clauses and a layer with one, and only `GET /a` passes both.
 */
import type { DeniedName, HttpRule, KafkaRule, SecretName } from '../rule.ts';

export interface Clause<Match> {
  /** 1-based position of the rule that contains it. */
  rule: number;
  match: Match;
}

/** What a rule requires of the requests inside intercepted TLS. */
export interface Inside {
  /** The allowed requests. The list is never empty: `{}` allows every request. */
  http: HttpRule[];
  /** The pattern is a DNS name of the rule, so the server's address must be one to which the name has resolved. */
  isResolved: boolean;
  /** With `isResolved`: the name must also match one of these patterns. */
  serverNames?: string[];
  /**
   * Set by `weir.inspect`, to the patterns of the names in `weir.no-inspect`. The proxy then intercepts even if the layer
   * also has a plain clause, one without `inside`, for the name.
   */
  except?: readonly string[];
  /** The connection is to port 443 of a DNS name, or to another HTTPS port that `weir.inspect` covers. */
  isHttps?: true;
  /** Whether the proxy uses TLS to the server, which it does with `isHttps` or `originatingTLS`. */
  hasOrigin: boolean;
  /** The certificate that the proxy shows to the client. Default: one from weir's CA. */
  terminatingTLS?: SecretName;
  /** The CA with which the proxy verifies the server. Default: the host's root certificates. */
  originatingTLS?: SecretName;
}

/**
 * A clause on the server name (SNI) of a handshake. `match` is a pattern; the empty one matches any name or none, and is
 * never passed to a proxy. With `inside`, the proxy intercepts the name. Without it, the clause is "plain".
 */
export interface NameClause extends Clause<string> {
  inside?: Inside;
  /** The clause is from `serverNames` in a policy file, and so lets no protocol other than TLS pass. */
  isTlsOnly?: true;
  /** The clause is from the item `* learn`, and so does not apply to a name that gets a secret. */
  isLearning?: true;
}

/**
 * A request passes if a clause of each layer matches it. So a filter without layers allows everything, and an empty
 * layer nothing. Filters are plain data, and can be compared and sent as JSON.
 */
export type RequestFilter = Limits &
  (
    | { kind: 'http'; layers: Clause<HttpRule>[][]; originatingTLS?: SecretName; isLearning?: true }
    | { kind: 'kafka'; layers: Clause<KafkaRule>[][] }
    | {
        kind: 'tls';
        layers: NameClause[][];
        /** The client has the item `* learn`, which the layers of a private address lack. */
        isLearning?: true;
        /** The secrets of the client's label. They allow nothing, but the proxy intercepts TLS for their names. */
        secrets?: string[];
        /** The port of the connections that get `secrets`. Default: 443. */
        secretPort?: number;
        /** The other secrets of that label, which this host does not have. */
        missing?: string[];
        /**
         * Restricts the connections whose TLS the proxy does not intercept. Each element is a list of DNS
         * names or patterns. Such a connection passes only if each list matches a name that has resolved to the
         * server's address. A connection for an intercepted name passes if that name has resolved to the address. Only
         * the datapath's filters have this field: see `sharedLayer` in resolve/resolve-requests.ts.
         */
        passthroughTo?: string[][];
      }
  );

interface Limits {
  /** The entries of the client's `weir.egress-deny`. They are checked before all layers. */
  denied?: readonly Clause<DeniedName>[];
  /**
   * How many of the last layers only restrict, as the rules of a network or an image do. Only filters for egress have
   * this field.
   */
  limits?: number;
}

export type RequestKind = RequestFilter['kind'];
export type HttpFilter = Extract<RequestFilter, { kind: 'http' }>;
export type TlsFilter = Extract<RequestFilter, { kind: 'tls' }>;
