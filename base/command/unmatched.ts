import type { api } from '../core/index.ts';

/** Whether the rule of a denied request has no entry for it. Others matched, and were refused for their own reason. */
export function isUnmatched({ type, rule, reason }: api.Flow): boolean {
  return type === 'l7' && rule !== 0 && /^(Policy denied|the path )/.test(reason);
}
