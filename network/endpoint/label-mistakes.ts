/** The status warning about rules of running containers that are valid, but cannot mean what they say. */
import { mistakesIn, POLICY_KEYS, type PolicyTexts } from '../../policy/index.ts';

const MAX_SHOWN = 3;

export class LabelMistakes {
  /** By endpoint. */
  readonly #found = new Map<string, { container: string; mistakes: string[] }>();

  /** Records the mistakes in the rules of an endpoint: those of its labels, its image and its network. */
  set(key: string, container: string, sources: readonly PolicyTexts[]): void {
    const mistakes = sources.flatMap((texts) =>
      (['ingress', 'egress'] as const).flatMap((direction) =>
        mistakesIn(texts[direction] ?? '').map((mistake) => `${POLICY_KEYS[direction]} ${mistake}`),
      ),
    );
    if (mistakes.length > 0) this.#found.set(key, { container, mistakes });
  }

  delete(key: string): void {
    this.#found.delete(key);
  }

  /** Names each mistake once, with its containers. */
  get warnings(): string[] {
    const containers = new Map<string, Set<string>>();
    for (const { container, mistakes } of this.#found.values())
      for (const mistake of mistakes)
        containers.set(mistake, (containers.get(mistake) ?? new Set()).add(container));
    const lines = [...containers].map(
      ([mistake, names]) => `mistake in ${shortened([...names]).join(', ')}: ${mistake}`,
    );
    return shortened(lines, 10);
  }
}

function shortened(list: string[], most = MAX_SHOWN): string[] {
  return list.length > most ? [...list.slice(0, most), `and ${list.length - most} more`] : list;
}
