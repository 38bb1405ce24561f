/**
 * Recognizes the names that Docker generates for unnamed containers, such as busy_burnell. They differ in each run, so
 * every `docker run` without `--name` would add new entries to the history of traffic that `weir top` shows. The
 * history therefore merges stopped containers with such names into one. Only the adjective is checked against Docker's
 * list.
 */

const ADJECTIVES = new Set(
  `admiring adoring affectionate agitated amazing angry awesome beautiful blissful bold boring brave busy charming clever
  compassionate competent condescending confident cool cranky crazy dazzling determined distracted dreamy eager ecstatic
  elastic elated elegant eloquent epic exciting fervent festive flamboyant focused friendly frosty funny gallant gifted goofy
  gracious great happy hardcore heuristic hopeful hungry infallible inspiring intelligent interesting jolly jovial keen kind
  laughing loving lucid magical modest musing mystifying naughty nervous nice nifty nostalgic objective optimistic peaceful
  pedantic pensive practical priceless quirky quizzical recursing relaxed reverent romantic sad serene sharp silly sleepy
  stoic strange stupefied suspicious sweet tender thirsty trusting unruffled upbeat vibrant vigilant vigorous wizardly
  wonderful xenodochial youthful zealous zen`.split(/\s+/),
);

export function isGeneratedName(name: string): boolean {
  return ADJECTIVES.has(/^([a-z]+)_[a-z]+\d?$/.exec(name)?.[1] ?? '');
}
