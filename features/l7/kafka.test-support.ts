/** Kafka's client side for tests, and slots with Kafka rules. */
import type { KafkaRule } from '../../policy/index.ts';
import { SLOTS } from './engine.ts';
import type { Slot, SlotSide } from './engine.ts';
import type { Structure } from './kafka/decode.ts';
import { messageSchema } from './kafka/messages.ts';
import { encodeRequest, inspect } from './kafka/request.ts';
import { decodeResponse } from './kafka/response.ts';

export { FIRST_PORT } from './engine.ts';
export type { Engine, Slot } from './engine.ts';
export { openKafka } from './kafka/engine.ts';
export { Peer } from './kafka/peer.ts';
export { planRequest } from './kafka/plan.ts';
export { CONNECTIONS_PER_CLIENT } from './kafka/proxy.ts';

/** The rules get the numbers 1, 2 and so on. */
export function side(rules: KafkaRule[], isAudited = false): SlotSide {
  const layer = rules.map((match, index) => ({ rule: index + 1, match }));
  return { filter: { kind: 'kafka', layers: [layer] }, isAudited };
}

/** Returns Kafka's first slot, or a later one, with rules for ingress. */
export function slotOf(rules: KafkaRule[], index = 0): Slot {
  return { number: SLOTS.kafka.first + index, kind: 'kafka', ingress: side(rules) };
}

export function requestFrame(key: number, version: number, body: Structure, correlation = 7): Buffer {
  return encodeRequest(
    { key, version, correlation, client: 'test' },
    messageSchema(key, version)!.request!,
    body,
  );
}

export function produceFrame(topic: string, { correlation = 7, acks = 1, size = 10 } = {}): Buffer {
  const layout = messageSchema(0, 9)!.request!;
  const records = layout.fields.at(-1)!.fields.at(-1)!.fields.at(-1)!.name;
  const partitions = [{ index: 0, [records]: Buffer.alloc(size, topic) }];
  return requestFrame(0, 9, { acks, topics: [{ topic, partitions }] }, correlation);
}

export function responseTo(request: Buffer, response: Buffer): Structure {
  return decodeResponse(inspect(request)!, response);
}
