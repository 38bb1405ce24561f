/**
 * Reads the container label `weir.secrets`. It lists secrets of `weir secret`, such as API keys, that the proxy adds to
 * the container's requests, so that the container never holds them. For each name, the agent adds `weir:secret=NAME` to
 * the container's identity.
 */
import { type LabelKey, splitList } from '../../base/core/index.ts';

/** Key of the label that a container has once for each of its secrets. Only the agent writes labels of this source. */
export const SECRET_LABEL = 'weir:secret';

export function secretLabels(secrets: readonly string[]): string[] {
  return secrets.map((secret) => `${SECRET_LABEL}=${secret}`);
}

export function isSecretName(text: string): boolean {
  return /^([a-z\d][\w.-]{0,62}\/)?[a-z\d][\w.-]{0,62}$/i.test(text);
}

/** Returns the valid names in the label of a container, without duplicates. */
export function labelledSecrets(labels: Readonly<Record<string, string>>): string[] {
  return [...new Set(splitList(labels[SECRETS_KEY] ?? '').filter(isSecretName))];
}

export const SECRETS_KEY = 'weir.secrets' satisfies LabelKey;
