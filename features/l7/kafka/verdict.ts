/** Decides on a request with the rules of both sides. */
import { decideKafka } from '../../../policy/index.ts';
import type { KafkaRequest } from '../../../policy/index.ts';
import type { RequestRecord, Slot } from '../engine.ts';

export type Verdict = Pick<RequestRecord, 'verdict' | 'direction' | 'rule'>;

export function decide(slot: Slot, request: KafkaRequest): Verdict {
  let result: Verdict = { verdict: 'denied', direction: 'ingress', rule: 0 };
  for (const direction of ['egress', 'ingress'] as const) {
    const side = slot[direction];
    if (side === undefined) continue;
    const { isAllowed, rule } = decideKafka(
      side.filter.kind === 'kafka' ? side.filter.layers : [[]],
      request,
    );
    if (!isAllowed && !side.isAudited) return { verdict: 'denied', direction, rule };
    if (result.verdict !== 'audited')
      result = { verdict: isAllowed ? 'allowed' : 'audited', direction, rule };
  }
  return result;
}

/** Returns the verdict on a request if it had other topics. */
export function decideTopics(slot: Slot, request: KafkaRequest, topics: string[]): Verdict['verdict'] {
  return decide(slot, { ...request, topics }).verdict;
}
