/** Policy files with DNS names and rules on requests, from their text to the verdict on a request. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { parsePolicy } from '../parse/parse.ts';
import { decideRequest } from '../requests/match.ts';
import * as requests from '../requests/random-requests.test-support.ts';
import type { HttpRequest, KafkaRequest, Request } from '../requests/request.ts';
import type { PortRule } from '../rule.ts';
import { compile } from './compile.ts';
import { decide } from './decide.ts';
import { contextOf, Identities } from './identities.test-support.ts';
import { shareOpenNetwork } from './isolation.ts';
import { allowingParts, handlesDns, model, type ModelPart } from './model.test-support.ts';
import * as random from './random-policy.test-support.ts';
import { decideFilter } from './request-entry.ts';
import { resolve } from './resolve.ts';

type Kind = 'plain' | 'intercepted' | 'http' | 'kafka' | 'serverNames';

/** For one peer and port, the first of these applies. */
const KINDS: Kind[] = ['plain', 'intercepted', 'http', 'kafka', 'serverNames'];
const FLOWS = (['ingress', 'egress'] as const).flatMap((direction) =>
  [6, 17].flatMap((protocol) => [53, 80, 81, 443].map((port) => ({ direction, protocol, port }))),
);

function kindOf({ item, portRule }: ModelPart, port: number): Kind {
  const { rules, serverNames, terminatingTLS }: Partial<PortRule> = portRule ?? {};
  if (rules?.http) return terminatingTLS || (item.toFQDNs && port === 443) ? 'intercepted' : 'http';
  if (rules?.kafka) return 'kafka';
  return serverNames ? 'serverNames' : 'plain';
}

function hasServerName({ item, portRule }: ModelPart, name: string, kind: Kind): boolean {
  const ofItem =
    kind === 'intercepted' ? item.toFQDNs?.map((each) => each.matchName ?? each.matchPattern!) : undefined;
  return [ofItem, portRule?.serverNames].every(
    (list) => list?.some((each) => requests.isNameOf(each, name)) ?? true,
  );
}

/** Returns the kind of rules that applies, a request of that kind, and whether it passes. */
function expected(
  parts: ModelPart[],
  port: number,
  [http, kafka]: [HttpRequest, KafkaRequest],
): [Kind, Request, boolean] {
  const ofKind = (wanted: Kind): ModelPart[] => parts.filter((part) => kindOf(part, port) === wanted);
  const kind = KINDS.find((each) => ofKind(each).length > 0) ?? 'plain';
  const allows = (some: ModelPart[]): boolean =>
    requests.allowsHttp(
      some.flatMap(({ portRule }) => portRule?.rules?.http ?? []),
      http,
    );
  const serverName = http.host.split(':')[0]!;
  const named = (wanted: Kind): ModelPart[] =>
    ofKind(wanted).filter((part) => hasServerName(part, serverName, wanted));
  const isNamed = named('serverNames').length > 0;
  if (kind === 'intercepted') return [kind, http, isNamed || allows(named(kind))];
  if (kind === 'serverNames') return [kind, { kind: 'tls', serverName }, isNamed];
  if (kind !== 'kafka') return [kind, http, kind === 'plain' || allows(ofKind(kind))];
  const rules = ofKind(kind).flatMap(({ portRule }) => portRule?.rules?.kafka ?? []);
  return [kind, kafka, requests.allowsKafka(rules, kafka)];
}

const scene = fc.record({
  texts: random.wholeRules,
  subject: random.subject,
  peers: fc.tuple(random.peer, random.peer, random.namedAddress),
  context: random.context,
  asked: fc.array(fc.tuple(requests.httpRequest, requests.kafkaRequest), { minLength: 4, maxLength: 4 }),
});

test('connections and requests get the verdicts of the model, for random rules with names and rules on requests', async () => {
  const seen = new Set<string>();
  const property = fc.property(scene, ({ texts, subject, peers, context, asked }) => {
    const rules = parsePolicy(JSON.stringify(texts), 'random');
    const policy = compile(rules);
    const [identities, world] = [new Identities(policy.cidrs, policy.names), contextOf(context)];
    const self = identities.of(subject);
    const resolved = resolve(
      policy,
      self,
      [...peers.map((peer) => identities.of(peer)), ...identities.ranges],
      world,
    );
    for (const [peer, flow] of peers.flatMap((each) => FLOWS.map((one) => [each, one] as const))) {
      const [packet, other] = [{ ...flow, subject, peer }, identities.of(peer)];
      const query = { ...flow, peer: other, sameNetwork: shareOpenNetwork(self, other, world) };
      const { reason, redirected = false } = decide(resolved.entries, query);
      assert.equal(redirected, handlesDns(rules, packet, context), JSON.stringify(packet));
      if (redirected) continue;
      assert.equal(reason, model(rules, packet, context).reason, JSON.stringify(packet));
      if (reason !== 0 || flow.protocol !== 6) continue;
      const [filter, parts] = [decideFilter(resolved.requests, query), allowingParts(rules, packet, context)];
      for (const [http, kafka] of asked) {
        // a client asks an address for the name that it has resolved
        const host = (peer.kind === 'address' && peer.name) || http.host;
        const [kind, request, isAllowed] = expected(parts, flow.port, [{ ...http, host }, kafka]);
        const passes = filter === undefined || decideRequest(filter, request).isAllowed;
        assert.equal(passes, isAllowed, JSON.stringify({ packet, kind, request }));
        seen.add(`${kind} ${isAllowed}`);
      }
    }
  });
  await fc.assert(property, { numRuns: sized(150, 1_500) });
  assert.equal(seen.size, 2 * KINDS.length - 1, `one-sided test: ${[...seen].join()}`);
});
