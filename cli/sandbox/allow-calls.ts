/** What `weir allow` and its `--ask` share. */
import type { api } from '../../base/core/index.ts';
import type { Client } from '../client.ts';
import { usage } from '../command-error.ts';
import { durationText } from '../duration.ts';
import { printable } from '../io.ts';

export const OUTCOME_HINT = '"weir allow --list" shows whether it was changed';

export function allowsPath(container: string): string {
  if (container === '') throw usage('the name of the container is empty');
  return `/v1/allows/${encodeURIComponent(container)}`;
}

export function addAllows(
  client: Client,
  container: string,
  rules: string[],
  seconds?: number,
): Promise<api.ContainerAllows> {
  return client.call(allowsPath(container), {
    method: 'POST',
    body: { rules, seconds },
    outcomeHint: OUTCOME_HINT,
  });
}

export function addedText({ container, allows }: api.ContainerAllows, seconds?: number): string {
  const end = seconds === undefined ? 'until it stops' : `for ${durationText(seconds)}`;
  return allows.map(({ rule }) => `${printable(`Added to ${container} ${end}: ${rule}`)}\n`).join('');
}
