/** The row of the permanent page. Its login is made once, and has to outlast every event. */
import assert from 'node:assert/strict';
import { WEIR } from '../host.ts';
import { type Feature, PAGE } from './site.ts';

const PASSWORD = 'the admin password';
const CURL = ['curl', '-sS', '--noproxy', '*'];
let cookie = '';

export const WEB_PAGE: Feature = {
  name: 'web page',
  prepare: async ({ hosts, peer }) => {
    await Promise.all(
      [...hosts, peer].map((host) => host.run(['sh', '-c', `echo ${PASSWORD} | ${WEIR} ui password`])),
    );
    const post = [
      '-H',
      'content-type: application/json',
      '-H',
      'weir-page: 1',
      '-d',
      JSON.stringify({ password: PASSWORD }),
    ];
    cookie = /weir-login=[\w-]+/.exec(
      await hosts[0].run([...CURL, '-i', ...post, `http://${PAGE}/login`]),
    )![0];
  },
  allows: {
    'a login reads the containers': async ({ hosts }) => {
      assert.match(await hosts[0].run([...CURL, '-b', cookie, `http://${PAGE}/v1/containers`]), /"near"/);
    },
  },
};
