/** The slots from which the files in `example/` are generated. Together they use every kind of map line and section. */
import { readFileSync } from 'node:fs';
import { type Clause, type HttpRule, parseRequest } from '../../../policy/index.ts';
import type { Slot, SlotSide } from '../engine.ts';

/** A CA of the tests with its key. It stands for every certificate here: only digests of it appear in the files. */
export const PEM = readFileSync(
  new URL('../../../../test/formats/a5d2c4af/authority.pem', import.meta.url),
  'utf8',
);

/** `request` is what follows the port in an entry of a label. */
function entry(rule: number, request: string): Clause<HttpRule> {
  return { rule, match: parseRequest(request).http![0]! };
}

function http(...layers: Clause<HttpRule>[][]): SlotSide {
  return { filter: { kind: 'http', layers }, isAudited: false };
}

/** The worked example of docs/design/haproxy.md. */
const INGRESS: Slot = {
  number: 1,
  kind: 'http',
  ingress: http([entry(2, 'GET /public/.*'), entry(4, 'POST /orders')]),
};

/** Three steps: two layers of the client, and the server's rules in audit mode. The server gets TLS with a client certificate. */
const LAYERS: Slot = {
  number: 2,
  kind: 'http',
  egress: http(
    [{ rule: 5, match: { host: String.raw`billing\.example`, headers: ['X-Team: a "b" %[src] #'] } }],
    [{ rule: 6, match: {} }],
  ),
  ingress: { ...http([entry(7, 'GET|HEAD')]), isAudited: true },
  origin: { authority: PEM, client: PEM },
};

/** Each action on a header. `x-tenant` is not among the usual names, so it changes the configuration. */
const CHANGES: Slot = {
  number: 3,
  kind: 'http',
  ingress: http([
    {
      rule: 8,
      match: {
        headerMatches: [
          { name: 'X-Tenant', value: 'shop', mismatch: 'REPLACE' },
          { name: 'User-Agent', value: 'shop', mismatch: 'ADD' },
          { name: 'Cookie', value: 'none', mismatch: 'DELETE' },
          { name: 'X-Trace', regex: '[0-9]+', mismatch: 'LOG' },
        ],
      },
    },
  ]),
};

/** SNI rules, an intercepted name with a secret, TLS termination for a pattern, and a name that was intercepted before. */
const TLS: Slot = {
  number: 513,
  kind: 'tls',
  egress: {
    filter: {
      kind: 'tls',
      layers: [
        [
          { rule: 9, match: 'example.org', isTlsOnly: true },
          { rule: 9, match: '*.example.org', isTlsOnly: true },
        ],
      ],
    },
    isAudited: false,
  },
  sites: [
    {
      names: [{ name: 'api.example.com', addresses: ['192.0.2.1', '2001:db8::1'], certificate: PEM }],
      egress: http([entry(10, 'POST /v1/.*')]),
      headers: [{ secret: 'api-key', name: 'Authorization', value: 'Bearer example' }],
      origin: {},
    },
    { names: [{ name: '*.shop.example', certificate: PEM }], egress: http([entry(11, 'GET')]), headers: [] },
  ],
  intercepted: ['api.example.com'],
  draining: [{ name: 'old.example.org', addresses: ['192.0.2.2'] }],
  passthroughTo: ['192.0.2.2'],
};

export const EXAMPLE_SLOTS: readonly Slot[] = [INGRESS, LAYERS, CHANGES, TLS];
