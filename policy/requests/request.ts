/**
 * The parts of an HTTP request, a Kafka request and a TLS handshake that policy rules can check, and the verdict on
 * such a request. Every layer must allow a request.
 */
import type { Body } from './operations.ts';

export interface HttpRequest {
  kind: 'http';
  method: string;
  /** The path with its query, as it was sent. */
  path: string;
  host: string;
  headers: (readonly [name: string, value: string])[];
  /** The body. It is absent unless the body checker (operations.ts) has read it, or a trace names operations. */
  body?: Body;
}

export interface KafkaRequest {
  kind: 'kafka';
  apiKey: number;
  apiVersion: number;
  clientID: string;
  topics: string[];
}

/** A TLS handshake. `serverName` is empty if it has none. */
export interface TlsRequest {
  kind: 'tls';
  serverName: string;
}

export type Request = HttpRequest | KafkaRequest | TlsRequest;

export interface RequestVerdict {
  isAllowed: boolean;
  /** The rule that allows the request, or the first one of the layer that does not; 0 if there is none. */
  rule: number;
}
