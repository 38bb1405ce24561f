/** Tests all features at once on two hosts. features.ts has a row for each. */
import { testStory } from './story.ts';

testStory('all', [
  { event: 'a reboot', hosts: [0, 1] },
  { event: 'a kill of agent and proxies', hosts: [0, 1] },
  { event: 'a restart of dockerd', hosts: [0, 1] },
]);
