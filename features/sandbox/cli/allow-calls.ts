/**
 * Asks the agent to let a running container reach more, and formats the confirmation. Both `weir allow CONTAINER RULE`
 * (allow.ts) and the interactive `weir allow --ask` (ask.ts) need this. An "allow" is one added egress entry, such as
 * `pypi.org:443`.
 */
import { type Client, durationText, printable, usage } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

/** The hint for a call that ends without an answer, so that it is not known whether the agent has made the change. */
export const OUTCOME_HINT = '"weir allow --list" shows whether it was changed';

export function requireContainer(container: string): string {
  if (container === '') throw usage('the name of the container is empty');
  return container;
}

export function addAllows(
  client: Client,
  container: string,
  rules: string[],
  seconds?: number,
): Promise<api.ContainerAllows> {
  return client.call('addAllows', {
    id: requireContainer(container),
    body: { rules, seconds },
    outcomeHint: OUTCOME_HINT,
  });
}

export function addedText({ container, allows }: api.ContainerAllows, seconds?: number): string {
  const end = seconds === undefined ? 'until it stops' : `for ${durationText(seconds)}`;
  return allows.map(({ rule }) => `${printable(`Added to ${container} ${end}: ${rule}`)}\n`).join('');
}
