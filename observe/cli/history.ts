/** Reads the history of edges, for `weir top` and the page. */
import { type ApiRequest, type Client, CommandError } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { isEarlierRelease } from './coverage.ts';

/** Throws CommandError, also if the agent has no history. */
export async function readHistory(
  client: Client,
  seconds: number,
  call: ApiRequest<'getHistory'> = {},
): Promise<api.History> {
  try {
    return await client.call('getHistory', { ...call, query: { seconds } });
  } catch (error) {
    if (!isEarlierRelease(error)) throw error;
    throw new CommandError('the agent has an earlier release, which keeps no history', {
      hint: 'upgrade and restart it',
    });
  }
}
