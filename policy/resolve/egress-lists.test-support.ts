/** Random `weir.egress` lists of a container, its image and its network, and what they mean. */
import * as fc from '../../base/core/random.test-support.ts';
import { DeclaredRules, imageRuleLabels } from '../declared/declared-rules.ts';
import { secretLabels } from '../declared/secret-label.ts';
import type { HttpRequest } from '../requests/request.ts';
import type { Rule } from '../rule.ts';

export const NAMES = ['api.a.io', 'www.a.io', 'b.io'];
/** The names that each peer of a label stands for. */
const PEERS: Record<string, string[]> = {
  ...Object.fromEntries(NAMES.map((name) => [name, [name]])),
  '*.a.io': ['api.a.io', 'www.a.io'],
  world: NAMES,
};

export function get(host: string, path: string): HttpRequest {
  return { kind: 'http', method: 'GET', host, path, headers: [] };
}

export const item = fc
  .record({
    peer: fc.constantFrom(...Object.keys(PEERS)),
    ports: fc.constantFrom('', ':443', ':443', ':440-450', ':80'),
    path: fc.constantFrom(undefined, '/x', '/y'),
  })
  .map((each) => (each.peer === 'world' || each.ports === '' ? { ...each, path: undefined } : each));
export const list = fc.option(fc.array(item, { minLength: 1, maxLength: 4 }), { nil: undefined, freq: 3 });
type List = typeof list extends fc.Arbitrary<infer Items> ? Items : never;

function textOf(items: NonNullable<List>): string {
  return items.map(({ peer, ports, path }) => `${peer}${ports}${path ? ` GET ${path}` : ''}`).join(', ');
}

/** The meaning of lists: each of them has an item for the name, port 443 and the path. */
export function allow(lists: List[], name: string, wanted: string): boolean {
  const fits = ({ peer, ports, path }: NonNullable<List>[number]): boolean =>
    PEERS[peer]!.includes(name) && ports !== ':80' && (path ?? wanted) === wanted;
  return lists.every((items) => items?.some(fits) ?? true);
}

export function declare([own, image, network]: List[]): { labels: string[]; rules: Rule[] } {
  const labels = [
    ...(own ? [`container:weir.egress=${textOf(own)}`] : []),
    ...imageRuleLabels(image ? { egress: textOf(image) } : {}),
    ...secretLabels(['key']),
    'weir:network=front',
  ];
  const declared = new DeclaredRules({
    mode: 'on',
    checksServerNames: true,
    namesOfSecret: () => ['api.a.io'],
    optionsOf: () => (network ? { egress: textOf(network) } : {}),
  });
  return { labels, rules: declared.of(labels) };
}
