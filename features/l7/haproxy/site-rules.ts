/** Turns the HTTP rules and secrets of a site, a group of intercepted names, into lines for HAProxy's maps. */
import type { InterceptedGroup } from '../engine.ts';
import { RULE_MAPS } from './interception-maps.ts';
import { linesOfSides, type SlotLines } from './maps.ts';
import { pemDigest } from './pem.ts';

/** The map lines for a site's HTTP rules, and the name of the map that gets them. */
export interface SiteRules {
  map: string;
  lines: SlotLines;
}

/** Returns a text that is equal for sites with the same rules and secrets, whatever their names. */
export function rulesText({ egress, ingress, headers }: InterceptedGroup): string {
  return JSON.stringify([egress, ingress, headers]);
}

/** The ID of the rules is a digest of their content. It also spreads the sites over the maps. */
export function siteRules(site: InterceptedGroup): SiteRules {
  const id = pemDigest(rulesText(site));
  const map = RULE_MAPS[Number.parseInt(id.slice(0, 4), 16) % RULE_MAPS.length] ?? '';
  return { map, lines: linesOfSides(id, site) };
}
