/**
 * Asks the agent for the traffic history. `weir top` and the web page of `weir ui` show them.
 */
import { type ApiRequest, type Client, CommandError } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { isEarlierRelease } from './coverage.ts';

/**
 * Returns the totals of the last `seconds` from all hosts. Throws CommandError, also if the agent is too old to keep a
 * history.
 */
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
