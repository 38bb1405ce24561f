/**
 * Finds the items of `weir.egress` and `weir.ingress` that are valid, but cannot do what the user intended. For
 * example, `web:443 GET /a` denies all HTTPS to `web`, because rules on requests apply inside TLS only for DNS names.
 * Each finding has a message and a corrected item.
 */
import { HTTPS, withoutPort } from '../parse/ports.ts';
import { METHOD, respellItem, validItem } from './item-spelling.ts';
import { respellPath } from './path-spelling.ts';
import { splitItems, splitRequest } from './request-text.ts';

export interface RuleMistake {
  /** What is wrong, without repeating the item. */
  message: string;
  /** What to do, with the corrected item. */
  hint: string;
}

/** Returns undefined for a correct item, and for one that is refused anyway. */
export function ruleMistake(item: string): RuleMistake | undefined {
  const { name, endpoints, toPorts: [rule] = [] } = validItem(item) ?? {};
  if (rule?.rules?.http === undefined) return endpoints && misreadPeer(item);
  const [peer, request] = splitRequest(item);
  const path = rule.rules.http[0]?.path ?? '';
  const { text, problems } = respellPath(path);
  const meant = request.replace(path, () => text);
  if (name === undefined && rule.ports.every((spec) => withoutPort(spec, HTTPS).length === 0))
    return {
      message: 'it denies all HTTPS, because rules apply inside TLS only for DNS names',
      hint: `write ${peer} for all requests, or the site's name as in example.com:443 ${meant}`,
    };
  return problems.length === 0
    ? undefined
    : { message: problems.join(', and '), hint: `write ${peer} ${meant}` };
}

/**
 * Finds items that are read as another kind of peer than intended. Any text with `=` is a valid label, and any word is a
 * valid container name.
 */
function misreadPeer(item: string): RuleMistake | undefined {
  if (new RegExp(`^${METHOD}$`).test(item))
    return {
      message: 'it is read as the name of a container',
      hint: `write HOST:443 GET|${item} in one entry`,
    };
  const [, peer, network, rest] = /^([^+]+=[^+]+)\+(weir:network=[-\w.]+)(.*)$/s.exec(item) ?? [];
  if (network !== undefined && !item.startsWith('weir:cluster='))
    return { message: 'the network must come first', hint: `write ${network}+${peer}${rest}` };
  const meant = item.includes('?') ? respellItem(item) : undefined;
  return meant === undefined
    ? undefined
    : { message: 'it is read as a label key=value', hint: `write ${meant}` };
}

export function mistakeText(item: string, { message, hint }: RuleMistake): string {
  return `"${item}": ${message} (${hint})`;
}

/** Returns a line for each mistake in a list of items. */
export function mistakesIn(text: string): string[] {
  return splitItems(text).flatMap((item) => {
    const mistake = ruleMistake(item);
    return mistake === undefined ? [] : mistakeText(item, mistake);
  });
}
