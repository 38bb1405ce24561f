/** The rows of blocked domains and of `weir cut`. */
import assert from 'node:assert/strict';
import { eventually } from '../lab-test.ts';
import { passes } from './attempts.ts';
import { fails, isUnresolved } from './denies.ts';
import { type Feature, WORLD } from './site.ts';

const BLOCKED_DOMAIN: Feature = {
  name: 'blocked domain',
  prepare: ({ hosts }) => hosts[0].weir('block', 'add', 'ads.example'),
  allows: {
    'another name': passes('near', 'http://docs.example/'),
    'a name that only the other host blocks': passes('far', 'http://ads.example/'),
  },
  denies: {
    "a query to Docker's server": isUnresolved('near', 'ads.example'),
    'a subdomain at another server': isUnresolved('near', 'cdn.ads.example', WORLD),
  },
};

const CUT: Feature = {
  name: 'cut',
  containers: { infected: { host: 1 }, suspect: { host: 1 } },
  // This is the rule of `weir cut infected`, which cannot run before the container exists.
  rules: [
    {
      labels: ['weir:cut=infected'],
      endpointSelector: { matchLabels: { 'weir:name': 'infected' } },
      ingressDeny: [{ fromEntities: ['all'] }],
      egressDeny: [{ toEntities: ['all'] }],
    },
  ],
  allows: {
    'a cut from the other host holds until it is undone': async (site, mark) => {
      try {
        // A slow host does not confirm in time, and the user repeats the command.
        assert.match(await eventually(() => site.hosts[0].weir('cut', 'suspect')), /^Cut off suspect/);
        await fails('suspect', `http://${WORLD}/`)(site, `DENIED-${mark}`);
      } finally {
        await eventually(() => site.hosts[0].weir('cut', '--undo', 'suspect'));
      }
      await passes('suspect', `http://${WORLD}/`)(site, mark);
    },
  },
  denies: {
    'to the world': fails('infected', `http://${WORLD}/`),
    'from the other host': fails('near', 'http://{infected}/'),
  },
};

export const BLOCKING: readonly Feature[] = [BLOCKED_DOMAIN, CUT];
