/** The cases that need no namespace of their own. test/kernel/unenforced-rules.test.ts has the others. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Container } from './contract.ts';
import { containerOf } from './host.test-support.ts';
import { type EnforcementSources, unenforcedRules } from './unenforced-rules.ts';

const RULES = { 'weir.egress': 'none', 'weir.ingress': 'none' };

/** Reports on a container with rules, beside one sandbox with this namespace and owner. */
function report(pid: number, namespace: string, owner?: Container, runtime = 'Docker'): string[] {
  const sources: Partial<EnforcementSources> = {
    endpoints: { containers: () => [], sandboxes: () => new Map([['sandbox', owner]]) },
    runtime: { namespaceOf: () => namespace },
    guests: { all: () => [] },
  };
  const job = { id: 'id-of-job', name: 'job', labels: RULES, pid };
  return unenforcedRules(runtime, [job], sources as EnforcementSources);
}

test("a guest is reported only when its owner's labels are known, because everything is denied before", () => {
  assert.deepEqual(report(process.pid, '/proc/self/ns/net'), []);
  assert.match(report(process.pid, '/proc/self/ns/net', containerOf('web')).join(), /namespace of web/);
});

test('a container that has ended is no guest of a sandbox that is gone', () => {
  assert.deepEqual(report(0, '/proc/0/ns/net', containerOf('web')), []);
});

test('a guest is reported unless its owner has the same rules for both directions', () => {
  const beside = (labels: Record<string, string>): string[] =>
    report(process.pid, '/proc/self/ns/net', containerOf('web', { labels }));
  assert.deepEqual(beside(RULES), []);
  assert.match(beside({ 'weir.egress': 'none' }).join(), /give these labels to that one$/);
});

test("a container in the host's namespace is reported, and only for Docker with the advice on bridges", () => {
  const reportOf = (runtime: string): string => report(process.pid, '', undefined, runtime).join();
  assert.match(reportOf('Docker'), /on no weir network.*`weir bridges on`$/);
  assert.match(reportOf('Podman'), /on no weir network.*without these labels$/);
});
