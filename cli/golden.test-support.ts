/** Tests of the exact output of commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Answers, fakeAgent } from './fake-agent.test-support.ts';

/** Defines a test for each command line. The expected output starts after the first line break of `out`. */
export function prints(
  answers: Answers,
  cases: { line: string; code?: number; out: string; err?: string }[],
): void {
  for (const { line, code = 0, out, err = '' } of cases) {
    test(`weir ${line}`, async () => {
      await using agent = await fakeAgent(answers);
      assert.deepEqual(await agent.weir(line), { code, out: `${out.slice(1)}\n`, err });
    });
  }
}

/** Defines tests that `-o json` prints the response of the API unchanged. */
export function printsJson(answers: Answers, cases: { line: string; want: unknown }[]): void {
  for (const { line, want } of cases) {
    test(`weir ${line} -o json prints the API response`, async () => {
      await using agent = await fakeAgent(answers);
      const { code, out, err } = await agent.weir(`${line} -o json`);
      assert.deepEqual({ code, value: JSON.parse(out) as unknown, err }, { code: 0, value: want, err: '' });
    });
  }
}
