/**
 * Parses the argument with which `weir config` and `weir endpoint config` change an option, as in
 * `PolicyAuditMode=enable`. That is the only option so far. It makes weir log policy denials without enforcing them.
 */
import { usage } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

const AUDIT = /^PolicyAuditMode=(enable|disable)d?$/i;

export function parseOptions(texts: string[]): api.Options {
  const [text = '', ...more] = texts;
  if (more.length > 0) throw usage('only one option can be changed', 'write PolicyAuditMode=enable');
  const mode = AUDIT.exec(text)?.[1]?.toLowerCase();
  if (mode === 'enable' || mode === 'disable') return { policyAuditMode: mode };
  throw usage(`"${text}" is not a valid option`, 'write PolicyAuditMode=enable or PolicyAuditMode=disable');
}
