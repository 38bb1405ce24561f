import type { Clause } from './filter.ts';
import type { RequestVerdict } from './request.ts';

/** `allowing` returns the clause of a layer that allows the request. An allowed request gets the first layer's rule. */
export function decideLayers<Match>(
  layers: readonly (readonly Clause<Match>[])[],
  allowing: (layer: readonly Clause<Match>[]) => Clause<Match> | undefined,
): RequestVerdict {
  let rule = 0;
  for (const layer of layers) {
    const clause = allowing(layer);
    if (clause === undefined) return { isAllowed: false, rule: layer[0]?.rule ?? 0 };
    rule ||= clause.rule;
  }
  return { isAllowed: true, rule };
}
