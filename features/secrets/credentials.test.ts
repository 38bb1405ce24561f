import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { secretNames } from '../../policy/index.ts';
import { credentialFields } from './credentials.ts';
import { BUILT_IN_RECIPES, readRecipe } from './recipe.ts';

test('the credentials of each server of a built-in recipe are known', () => {
  const calls: Record<string, string[]> = { 'azure-openai': ['a'], bedrock: ['a-1'], vertex: ['a', 'b-1'] };
  for (const recipe of readdirSync(BUILT_IN_RECIPES).map((file) => file.replace('.yaml', '')))
    for (const { names, header } of readRecipe(recipe, [BUILT_IN_RECIPES], calls[recipe]).bindings)
      for (const server of secretNames(names))
        assert.notDeepEqual(credentialFields(server, header.name), [], `@${recipe} at ${server}`);
});

test("a secret replaces no credential at an unknown server, or if it is not the server's key", () => {
  assert.deepEqual(credentialFields('api.example', 'Authorization'), []);
  assert.deepEqual(credentialFields('api.anthropic.com', 'X-Team'), []);
});
