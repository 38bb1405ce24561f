/** Compares plugin-config/config.json with the agent's settings. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { loadConfig } from './config/config.ts';
import { settingFlag, SETTINGS, settingVariable } from './config/settings.ts';

interface Variable {
  name: string;
  value: string;
  settable: string[];
}

const { env, interface: socket } = JSON.parse(
  readFileSync(new URL('../../plugin-config/config.json', import.meta.url), 'utf8'),
) as { env: Variable[]; interface: { socket: string } };

test('the managed plugin has a variable for every setting except its socket, and bridges and the page, which it refuses', () => {
  const names = Object.keys(SETTINGS).map((name) => settingVariable(settingFlag(name)));
  const wanted = names.filter((name) => !/^WEIR_(PLUGIN_SOCKET|BRIDGES|PAGE_\w+)$/.test(name));
  assert.deepEqual(env.map(({ name }) => name).toSorted(), wanted.toSorted());
});

test('the default values of the managed plugin are a valid configuration', () => {
  const sources = {
    env: Object.fromEntries(env.map(({ name, value }) => [name, value])),
    readFile: (): string => {
      throw Object.assign(new Error('no such file'), { code: 'ENOENT' });
    },
  };
  const loaded = loadConfig([], sources);
  assert.ok('config' in loaded);
  const { config } = loaded;
  assert.equal(config.pluginSocket, `/run/docker/plugins/${socket.socket}`);
  assert.deepEqual(
    [config.runDir, config.stateDir, config.dockerSocket],
    ['/host/run/weir', '/host/lib/weir', '/host/run/docker.sock'],
  );
});

test('settings that depend on the plugin’s mounts cannot be changed', () => {
  const fixed = env.filter(({ settable }) => !settable.includes('value')).map(({ name }) => name);
  assert.deepEqual(fixed.toSorted(), ['WEIR_RUN_DIR', 'WEIR_STATE_DIR']);
});
