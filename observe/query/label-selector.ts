/** Selectors of labels in the syntax of Kubernetes: `app=web,tier!=test,env in (a,b),!old`. */
import { invalidValue } from './text-match.ts';

type LabelsTest = (labels: readonly string[]) => boolean;

const PRESENCE = /^(!?) *([^\s=!(),]+)$/;
const COMPARISON = /^([^\s=!(),]+) *(!=|==?)([^()]*)$/;
const SET = /^([^\s=!(),]+) +(in|notin) *\(([^()]*)\)$/i;

/** A key without a source, or with `any` or `k8s`, stands for that key of every source. */
function hasLabel(key: string, values?: string[]): LabelsTest {
  const wanted = key.replace(/^(any|k8s):/, '');
  return (labels) =>
    labels.some((label) => {
      const at = label.startsWith(wanted) && wanted.includes(':') ? 0 : label.indexOf(':') + 1;
      if (!label.startsWith(wanted, at)) return false;
      const rest = label.slice(at + wanted.length);
      return (rest === '' || rest[0] === '=') && (values?.includes(rest.slice(1)) ?? true);
    });
}

function termTest(term: string): LabelsTest | undefined {
  const [, not, name] = PRESENCE.exec(term) ?? [];
  const [, key = name, operator = not, list] = COMPARISON.exec(term) ?? SET.exec(term) ?? [];
  if (key === undefined) return undefined;
  const has = hasLabel(
    key,
    list?.split(',').map((value) => value.trim()),
  );
  return /^(!|notin)/i.test(operator ?? '') ? (labels) => !has(labels) : has;
}

export function selectorTest(selector: string): LabelsTest {
  const tests = selector.split(/,(?![^()]*\))/).map((term) => {
    const test = termTest(term.trim());
    if (test !== undefined) return test;
    throw invalidValue(selector, 'a label selector', 'write app=web, app!=web, app, !app or "app in (a,b)"');
  });
  return (labels) => tests.every((test) => test(labels));
}
