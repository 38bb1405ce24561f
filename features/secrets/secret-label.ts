/**
 * Keeps a container from starting if it would not get its secrets. The label `weir.secrets` names API keys that weir's
 * proxy adds to the container's requests. If a secret is missing or unusable, or the host has no proxy, the requests
 * would be sent without their key. So the container fails to join its network instead, with an error that names the
 * cause. A `Member` is a container on one network.
 */
import { UserError } from '../../base/core/index.ts';
import type { Member, Membership, PolicyLabels } from '../../network/endpoint/index.ts';
import { labelledSecrets, secretLabels, SECRETS_KEY } from '../../policy/index.ts';
import { checkSecretsLabel, usableSecrets } from './label.ts';
import type { Secrets } from './secrets.ts';

export interface SecretLabelOptions {
  secrets: Pick<Secrets, 'require'>;
  policyLabels: Pick<PolicyLabels, 'isRestoring' | 'requireProxy'>;
}

/**
 * Wraps `next`, the step that lets a container join a network, in a check of the label. Containers that already run are
 * never refused: neither while the agent restores them, nor when the same member joins again.
 */
export function withSecretLabel(options: SecretLabelOptions, next: Membership): Membership {
  const running = new Set<string>();
  return {
    join: async (member) => {
      if (!options.policyLabels.isRestoring && !running.has(member.key)) requireSecrets(member, options);
      await next.join(member);
      running.add(member.key);
    },
    leave: (key) => {
      running.delete(key);
      return next.leave(key);
    },
  };
}

/** Throws if a container with these labels cannot get its secrets. */
export function requireSecrets(
  { labels }: Pick<Member, 'labels'>,
  { secrets, policyLabels }: SecretLabelOptions,
): void {
  checkSecretsLabel(labels);
  const names = labelledSecrets(labels);
  if (names.length === 0) return;
  try {
    usableSecrets(names, secrets);
    // This throws if the host has no proxy that can add secrets.
    policyLabels.requireProxy(secretLabels(names));
  } catch (cause) {
    throw cause instanceof UserError ? new UserError(cause.code, `label ${SECRETS_KEY}`, { cause }) : cause;
  }
}
