/** Tests all features at once on two hosts. features.ts has a row for each. */
import { isLong } from '../lab-test.ts';
import { type Step, testStory } from './story.ts';

const KILL: Step = { event: 'a kill of agent and proxies', hosts: [0, 1] };

testStory(
  'all',
  isLong
    ? [{ event: 'a reboot', hosts: [0, 1] }, KILL, { event: 'a restart of dockerd', hosts: [0, 1] }]
    : [KILL],
);
