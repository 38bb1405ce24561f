import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { findCSites } from './c-sites.ts';
import { findJavaScriptSites } from './javascript-sites.ts';
import { instrument, type Site } from './site.ts';

const numbered = (sites: Site[]): (Site & { outcome: number })[] =>
  sites.map((site, at) => ({ ...site, outcome: 2 * at }));
const describeFaults = (text: string, sites: Site[]): string[] =>
  sites.flatMap(({ start, end, faults }) =>
    faults.filter(Boolean).map((fault) => `${text.slice(start, end)}: ${fault}`),
  );

test('each fault in JavaScript has the effect that its description states, and the probes alone have none', () => {
  const code = `
    const done = [];
    function admit(parts, isOpen) {
      if (isOpen && parts?.every((part) => part !== '.')) done.push('admitted');
      else done.push('refused');
      return done.join();
    }
    const result = admit(['a', '.'], true); result ?? 0;`;
  const sites = numbered(findJavaScriptSites(code));
  const resultWith = (active: number): unknown =>
    runInNewContext(instrument(code, sites, 'probe'), {
      probe: (first: number, value: unknown) => (first + (value ? 1 : 0) === active ? !value : value),
    });
  assert.equal(resultWith(-1), 'refused');
  const changed = sites.flatMap(({ start, end, faults, outcome }) =>
    faults.flatMap((fault, side) =>
      fault === undefined || resultWith(outcome + side) === 'refused'
        ? []
        : [`${code.slice(start, end)}: ${fault}: ${String(resultWith(outcome + side))}`],
    ),
  );
  assert.deepEqual(changed, [
    "parts?.every((part) => part !== '.'): always true: admitted",
    'every: becomes some: admitted',
    "part !== '.': always true: admitted",
    "done.push('refused'): omitted: ",
  ]);
});

test('messages and assertions get no faults, and a guard that throws only the one that lets all through', () => {
  const code = `
    if (a) throw new BugError('x');
    if (b) log.warn(c ? 'one' : 'many');
    if (d) throw new UserError(e ? 'one' : 'many');`;
  assert.deepEqual(describeFaults(code, findJavaScriptSites(code)), ['d: always false']);
});

test('the faults in C are those of conditions, operands and calls, but not of checks that the verifier demands', () => {
  const code = `
static int check(struct context *context, int port)
{
	struct rule *rule = lookup(context); /* if (comment) */

	if (!rule)
		return 0;
	if (port == 'a' || (rule->low > port && is_tcp(context)))
		return DROP_POLICY;
	count(context, port);
	return rule->audit ? 0 : 1;
}`;
  const sites = findCSites(code);
  assert.deepEqual(describeFaults(code, sites), [
    "port == 'a': always false",
    '(rule->low > port && is_tcp(context)): always false',
    'rule->low > port: always true',
    'is_tcp(context): always true',
    'count(context, port): omitted',
    'rule->audit: always true',
    'rule->audit: always false',
  ]);
  assert.match(
    instrument(code, numbered(sites), 'P'),
    /\|\| P\(2, \(\(P\(4, \(rule->low > port\)\) && P\(6, \(is_tcp\(context\)\)\)\)\)\)\)\n/,
  );
});

test('a condition in C that is also the value gets no probe, which would replace that value', () => {
  assert.deepEqual(findCSites('{\n\trule = lookup(first) ?: lookup(second);\n}'), []);
});
