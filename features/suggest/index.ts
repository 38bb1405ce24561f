/**
 * Suggests rules that allow exactly the connections and requests that the hosts have seen (`weir policy suggest`). It
 * reads the agent's state through the interfaces of sources.ts, and changes nothing.
 *
 * `nameEnds`, `endsOfQuery` and `endsOfRequest` name the ends of a flow as rules would, while its containers still exist.
 * observe/ records and stores them, with the other consumers of flows. `collectSuggestions` collects the records of all hosts,
 * and rejects if one of them does not answer.
 */
export { collectSuggestions, type Seen, type Tolerance } from './all-hosts.ts';
export { exactPeer, serviceId } from './peers.ts';
export { suggestionsFor } from './suggestions.ts';
export { type ObservationQuery } from './observations.ts';
export type { NameSources, ObservationSources, SuggestSources } from './sources.ts';
