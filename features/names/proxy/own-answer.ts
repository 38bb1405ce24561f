/** Answers the allowed queries whose addresses the agent chooses itself. */
import { answerWithAll } from './answer.ts';
import { failureOf, QUESTION_END, questionOf } from './message.ts';
import { type NameRules, orIgnore, reportAndDeliver } from './name-rules.ts';

/** A, AAAA, and those whose answers can contain addresses too: SVCB, HTTPS and ANY. */
const ADDRESS_TYPES = new Set([1, 28, 64, 65, 255]);
const TTL_SECONDS = 30;

/** Returns false if the server has to answer. Otherwise it calls `reply` later, when the addresses can be used. */
export function answerItself(
  query: Buffer,
  rules: NameRules,
  isDatagram: boolean,
  reply: (response: Buffer) => void,
): boolean {
  const question = rules.ownAddresses && questionOf(query);
  if (question === undefined || !ADDRESS_TYPES.has(query.readUInt16BE(question.end - QUESTION_END)))
    return false;
  const answer = (addresses: readonly string[] | undefined): void => {
    const response =
      (addresses && answerWithAll(query, addresses, isDatagram, TTL_SECONDS)) ?? failureOf(query);
    reportAndDeliver(response, rules, () => reply(response));
  };
  const chosen = rules.ownAddresses?.(question.name);
  void chosen?.catch(() => undefined).then((addresses) => orIgnore(() => answer(addresses)));
  return chosen !== undefined;
}
