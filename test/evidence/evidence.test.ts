import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkEvidence } from './check.ts';
import { PAGE, unprovenEntries } from './evidence.ts';
import { findTitles } from './titles.ts';

const [FORGE, FLOOD] = ['| Forge an address | Dropped. |\n', '| Flood a [port](ports.md) | Refused. |\n'];
const SECURITY = `# Security

## Threat model

- weir trusts root.

## Guarantees

- **Nothing passes** before its
  policy is in place.

## Attacks and defences

### Packets

| attack | result |
| ------ | ------ |
${FORGE}${FLOOD}
## Limits

- Bandwidth is not limited.
`;
const EVIDENCE = `# Test evidence

## Guarantees

- **Nothing passes before its policy**
  - **At the start**: \`a.test.ts\` “drops the first
    packet”
  - **At the end**: \`b.long.test.ts\` “soaks”, \`a.test.ts\` “drops the last packet (of many)”

## Packets

- **Forge an address**: \`a.test.ts\` “drops type \${type}”
- **Flood a port**: \`a.test.ts\` “refuses a flood”

## Invariants

1. **Trace is right.** \`a.test.ts\` “traces”
`;
const FILES: Record<string, string> = {
  'SECURITY.md': SECURITY,
  [PAGE]: EVIDENCE,
  'a.test.ts': `
    test('drops the first packet', body);
    runCases([{ name: 'drops the last packet (of many)' }]);
    for (const type of TYPES) test(\`drops type \${type}\`, body);
    test('refuses a flood', body);
    test('traces', body);`,
  'b.long.test.ts': "test('soaks', body);",
};

/** Returns the faults after a text of a file was replaced. */
function faultsAfter(file: string, text: string, replacement: string): string[] {
  assert.ok(FILES[file]?.includes(text), text);
  const faults = checkEvidence((path) =>
    path === file ? FILES[path]?.replace(text, replacement) : FILES[path],
  );
  return faults.map((fault) => fault.replace(`${PAGE}: `, ''));
}

test('accepts a page that has a default test for each claim', () => {
  assert.deepEqual(
    checkEvidence((path) => FILES[path]),
    [],
  );
});

test('reports a new guarantee, row or section of SECURITY.md that has no entry', () => {
  assert.deepEqual(faultsAfter('SECURITY.md', 'in place.\n', 'in place.\n- Changes are atomic.\n'), [
    'Guarantees: needs an entry for "Changes are atomic."',
  ]);
  assert.deepEqual(faultsAfter('SECURITY.md', FORGE, `| Replay | Dropped. |\n${FORGE}`), [
    'Packets: needs an entry for "Replay"',
  ]);
  assert.deepEqual(faultsAfter('SECURITY.md', '## Limits', '### Hosts\n\n- Tokens expire.\n\n## Limits'), [
    'Hosts: needs an entry for "Tokens expire."',
  ]);
});

test('reports a claim that was removed, replaced or moved, and a chapter that was renamed', () => {
  const removed = 'Packets: "Forge an address": 0 claims of SECURITY.md begin with these words';
  assert.deepEqual(faultsAfter('SECURITY.md', FORGE, ''), [removed]);
  assert.deepEqual(faultsAfter('SECURITY.md', 'Forge an address', 'Forge a port'), [
    removed,
    'Packets: needs an entry for "Forge a port"',
  ]);
  assert.deepEqual(faultsAfter('SECURITY.md', FORGE + FLOOD, FLOOD + FORGE), [
    'Packets: needs one entry for each claim, in the order of SECURITY.md',
  ]);
  assert.match(faultsAfter('SECURITY.md', '## Guarantees', '## Promises').join(), /no chapter "Guarantees"/);
});

test('an entry cannot stand for two claims that begin with its words', () => {
  const faults = faultsAfter('SECURITY.md', FORGE, `${FORGE}| Forge an address of a host | Dropped. |\n`);
  assert.match(faults.join(), /"Forge an address": 2 claims/);
});

test('reports a test that was renamed, commented out, or whose file is missing', () => {
  const faults = [
    'Invariants: "Trace is right.": a.test.ts has no test “traces”',
    'Invariants: "Trace is right.": has no test of the default run',
  ];
  assert.deepEqual(faultsAfter('a.test.ts', "'traces'", "'traces nothing'"), faults);
  assert.deepEqual(faultsAfter('a.test.ts', "test('traces'", "// test('traces'"), faults);
  assert.deepEqual(faultsAfter(PAGE, 'b.long.test.ts', 'c.test.ts'), [
    'Guarantees: "At the end": c.test.ts has no test “soaks”',
  ]);
});

test('reports an entry or a part of one that has only long tests, or none', () => {
  assert.deepEqual(faultsAfter('a.test.ts', "test('refuses", "test.long('refuses"), [
    'Packets: "Flood a port": has no test of the default run',
  ]);
  assert.deepEqual(faultsAfter(PAGE, ', `a.test.ts` “drops the last packet (of many)”', ''), [
    'Guarantees: "At the end": has no test of the default run',
  ]);
  assert.deepEqual(faultsAfter(PAGE, ' `a.test.ts` “traces”', ''), [
    'Invariants: "Trace is right.": has no test of the default run',
  ]);
});

test('reports a title without a file, a file without a title, and an entry without a claim', () => {
  assert.match(faultsAfter(PAGE, '“traces”', '“traces” and “more”').join(), /“more” needs the form/);
  assert.match(faultsAfter(PAGE, '“traces”', '“traces”, `c.test.ts`').join(), /c.test.ts needs the form/);
  assert.match(faultsAfter(PAGE, '**Trace is right.**', 'Trace is right.').join(), /claim in bold/);
});

test('a test is outside of the default run if its file, its function or a condition makes it long', () => {
  const runOf = (source: string, path = 'a.test.ts'): unknown => findTitles(path, source).get('title');
  for (const source of [
    "test.long('title', body)",
    "labels.test.long(\n'title', body)",
    "longTest(titleOn(way, 'title'), body)",
    "test.skip('title', body)",
    "test('title', { skip: !isLong }, body)",
    "if (isLong) { test('title', body) }",
    "isLong && test('title', body)",
    "runCases([...(isLong ? [{ name: 'title' }] : [])])",
    "for (const each of variants(ALL)) test('title', body)",
    "variants(ALL).forEach(() => test('title', body))",
  ])
    assert.equal(runOf(source), 'long', source);
  for (const path of ['a.long.test.ts', 'a.variants.test.ts'])
    assert.equal(runOf("test('title', body)", path), 'long');
  for (const source of [
    '// “é”\ntest(`title`, () => { for (const each of variants(ALL)) run(isLong ? 9 : 1) })',
    "test.long('other', body); test('title', body)",
    "on(variants(WAYS), 'title', body)",
  ])
    assert.equal(runOf(source), 'default', source);
});

const PASSED = [
  'drops the first packet',
  'IPv6, hosts with IPv4: drops the last packet (of many) (direct way)',
  'IPv4: drops type 5',
  'refuses a flood',
  'traces',
];

test('an entry is proven by one test that has passed, with the additions of the packet rig to its title', () => {
  assert.deepEqual(unprovenEntries(new Map([['a.test.ts', PASSED]]), EVIDENCE), []);
});

test('an entry is not proven by a similar title, or by the same title in another file', () => {
  const passed = new Map([
    ['a.test.ts', [...PASSED.slice(0, 3), 'refuses a flood of others', 'never traces']],
    ['c.test.ts', PASSED],
  ]);
  assert.deepEqual(unprovenEntries(passed, EVIDENCE), [
    `${PAGE}: Packets: "Flood a port": none of its tests has passed`,
    `${PAGE}: Invariants: "Trace is right.": none of its tests has passed`,
  ]);
});

test('a run without tests leaves the entries of the real page unproven', () => {
  assert.match(unprovenEntries(new Map()).join('\n'), /: Guarantees: .*: Invariants: /s);
});
