import assert from 'node:assert/strict';
import { test } from 'node:test';
import { labelRules } from './host.test-support.ts';
import { passesTls } from './image-trust.ts';
import { findLocalhostRequest, planDenials, planEgress, sandboxRules } from './rules.ts';

test('the requests to any port of localhost are found', () => {
  assert.equal(findLocalhostRequest('host:81/tcp, host:82/tcp GET', [81, 82]), 'host:82/tcp GET');
});

test('a denial on one port of TLS does not keep another one of localhost from being allowed', () => {
  assert.equal(
    planDenials(labelRules(), { deny: ['a.example:443 /a tool x'] }, 'host:8443/tcp', [8443]),
    'a.example:443 /a tool x',
  );
});

test('a denial for the host alone may stand beside an entry for every address', () => {
  assert.equal(planDenials(labelRules(), { deny: ['localhost:80 PUT'] }, 'world', []), 'host:80 PUT');
});

test('only an entry for the host gets the warning about the ports of localhost', () => {
  assert.deepEqual(planEgress(labelRules(), { allow: ['localhost:81', 'db:5432'] }, []).warnings, []);
});

test('one entry without interception among others lets TLS pass', () => {
  assert.equal(passesTls(sandboxRules(labelRules(), 'a.example:443, 10.0.0.0/8')), true);
});

test('internet is refused beside a denied name, which a program could reach by its address', () => {
  assert.throws(
    () => planDenials(labelRules(), { deny: ['a.example'] }, 'internet:443', []),
    /without naming it/,
  );
});
