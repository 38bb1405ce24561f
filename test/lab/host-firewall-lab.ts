/** Rules for the host, and clients that try many of its ports at once. */
import assert from 'node:assert/strict';

/** Returns an item's `toPorts` for TCP and UDP. */
export function toPorts(...ports: number[]): object[] {
  return [{ ports: ports.map((port) => ({ port: String(port) })) }];
}

/** Returns a rule for all hosts. */
export function hostRule(...ingress: object[]): object {
  return { nodeSelector: {}, ingress };
}

/** A client with its name. It resolves to whether the server has answered. */
export type Try = readonly [name: string, answers: () => Promise<boolean>];

/** An answer may take some attempts on a busy machine. */
async function answersSoon(answers: Try[1]): Promise<boolean> {
  for (let left = 4; left > 0; left--) if (await answers()) return true;
  return false;
}

/** Asserts that all of `open` get an answer, and none of `closed`. */
export async function expectPorts(open: readonly Try[], closed: readonly Try[]): Promise<void> {
  const wrong = await Promise.all([
    ...open.map(async ([name, answers]) => ((await answersSoon(answers)) ? [] : [`closed: ${name}`])),
    ...closed.map(async ([name, answers]) => ((await answers()) ? [`open: ${name}`] : [])),
  ]);
  assert.deepEqual(wrong.flat(), []);
}
