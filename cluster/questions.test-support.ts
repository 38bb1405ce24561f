import type { RequestTimeout } from './nodes/peer-channel.ts';
import { Questions } from './questions.ts';

/** Answers the questions to one host. It rejects if the host is down. */
export type OtherHost = (body: never, timeout: RequestTimeout | undefined) => unknown;

/** A host that is switched off. */
export const downHost: OtherHost = () => Promise.reject(new Error('no answer'));

/** Returns `Questions` to these hosts, which a map may change later. A host that is `'same'` has the asker's handlers. */
export function questionsTo(
  given: ReadonlyMap<string, OtherHost> | Record<string, OtherHost | 'same'> = {},
  onAsk?: (node: string, timeout: RequestTimeout | undefined) => void,
): Questions {
  const hosts: ReadonlyMap<string, OtherHost | 'same'> =
    given instanceof Map ? given : new Map(Object.entries(given));
  const questions = new Questions();
  questions.connect({
    get peers() {
      return new Map(Array.from(hosts.keys(), (node) => [node, { address: node }]));
    },
    channel: {
      request: async (node, _port, message, timeout) => {
        onAsk?.(node, timeout);
        const [host, { observe }] = [hosts.get(node) ?? downHost, message as { observe: { body: never } }];
        return host === 'same' ? questions.reply({ observe }) : { answer: await host(observe.body, timeout) };
      },
    },
  });
  return questions;
}
