/** `weir policy validate` with the real Compose: that of this machine, and with `--long` also Compose 5. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { longTest } from '../support/long.ts';
import { peer } from '../support/peers.ts';

const WEIR = fileURLToPath(new URL('../../../bin/weir', import.meta.url));

/** Validates c.yaml among these files, and returns the findings as `LINE SEVERITY MESSAGE`. */
function findings(files: Record<string, string>, path = process.env['PATH']): string {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'weir-validate-'));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder.path, name), text);
  const { stdout } = spawnSync(WEIR, ['policy', 'validate', '-o', 'json', join(folder.path, 'c.yaml')], {
    env: { PATH: path, WEIR_SOCK: join(folder.path, 'none.sock'), GOOD: '80' },
    encoding: 'utf8',
  });
  const result = JSON.parse(stdout) as { findings: { line: number; severity: string; message: string }[] };
  return result.findings.map(({ line, severity, message }) => `${line} ${severity} ${message}`).join('\n');
}

const PROJECT = {
  'base.yaml': 'services: { base: { image: a, labels: { weir.egress: db:0 } } }',
  '.env': 'A=99999\r\nPORT=${A}\r\nMODE=host\r\n',
  'c.yaml': `services:
  nested: { image: a, labels: ['weir.egress=db:\${PORT:-5432}'] }
  good: { image: a, labels: { weir.egress: 'db:$GOOD, db:\${NO:-1}, a:$GOOD GET /a$$' } }
  unset: { image: a, labels: { weir.egress: 'db:\${UNSET}' } }
  host: { image: a, network_mode: $MODE, labels: { weir.egress: none } }
  heir: { extends: { file: base.yaml, service: base } }
`,
};
const EXPECTED =
  /^2 error service nested: .*99999.*\n4 warning .* not set\n5 error .*network_mode: host.*\n6 error service heir: .*db:0.*$/;

test('validate checks the values that Compose takes from variables and other files', () => {
  assert.match(findings(PROJECT), EXPECTED);
});

longTest(
  'with Compose 5, validate checks override files and includes, and says why Compose refuses a file',
  () => {
    const path = `${peer('compose')}/bin:${process.env['PATH']}`;
    assert.match(findings(PROJECT, path), EXPECTED);
    const files = {
      'other.yaml': 'services: { db: { image: a, labels: { weir.ingress: web:99999 } } }',
      'c.yaml':
        "include: [other.yaml]\nservices:\n  web: { env_file: none.env, labels: { weir.egress: 'db:${GOOD}000' } }\n",
    };
    assert.match(findings(files, path), /^1 error service db: .*99999.*\n3 error service web: .*80000.*$/);
    assert.match(
      findings({ 'c.yaml': files['c.yaml'] }, path),
      /^1 warning include is not checked: .*other\.yaml/,
    );
  },
);
