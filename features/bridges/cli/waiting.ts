/** Tells the user of a stopped agent which containers wait for it. */
import { NotRunning, printable } from '../../../base/command/index.ts';

/** Throws the error of a call again. If no agent runs and the host has a gate, it adds what that holds back. */
export async function rethrowWithWaiting(failure: unknown): Promise<never> {
  if (!(failure instanceof NotRunning) || process.getuid?.() !== 0) throw failure;
  const waiting = await import('../without-agent.ts')
    .then(({ listWaiting }) => listWaiting())
    .catch(() => undefined);
  if (waiting === undefined) throw failure;
  const names = waiting.length > 0 ? `: ${printable(waiting.join(', '))}` : '';
  throw new NotRunning(
    `${failure.message}; until then, new containers on Docker's bridges have no network${names}`,
    {
      hint: '`weir bridges release` lets them pass without rules',
    },
  );
}
