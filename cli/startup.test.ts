import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

test("commands load none of the agent's code, and rarely used modules only on demand", () => {
  const modules = new Set([new URL('main.js', import.meta.url).href]);
  for (const module of modules) {
    const imports = readFileSync(new URL(module), 'utf8').matchAll(
      /^(?:import|export) .* from ['"](.*)['"];$/gm,
    );
    for (const [, name = ''] of imports) {
      assert.doesNotMatch(
        name,
        /^(node:http|jsonpath-plus)$|\/core\/(?!ascii-name|container-reference|drop-reasons|duration|help-mark|installation|no-answer|operations|previous-release|store-refusal)|\/kernel\/|feature\.js$/,
        module,
      );
      if (name.startsWith('.')) modules.add(new URL(name, module).href);
    }
  }
  assert.ok([...modules].some((module) => module.endsWith('/observe/cli/monitor.js')));
});
