/**
 * Finds the sites of a C file: conditions, their operands, and calls that are statements. It needs no parser, because
 * clang-format starts each statement on a line of its own, and brackets show where an expression ends.
 */
import { conditionSite, type Directions, OMITTED, type Site } from './site.ts';

const NOT_CODE = /\/\*[^]*?\*\/|\/\/.*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'|^#(?:.*\\\n)*.*/gm;
const IF = /\bif \(/g;
const VALUE = /\breturn | [|&+-]?= /g;
const CALL =
  /(?<=[;{}):]\s*\n\t+|\belse\s+)(?!(?:if|for|while|switch|asm|_Static_assert|__uint|__type|barrier\w*)\b)\w+\(/g;

interface Span {
  start: number;
  end: number;
}

class CFile {
  /** The text with spaces in place of comments and directives, and zeros in place of strings. */
  readonly code: string;

  constructor(text: string) {
    this.code = text.replace(NOT_CODE, (match) => match.replace(/[^\n]/g, /^["']/.test(match) ? '0' : ' '));
  }

  /** Returns the offset of the first of `tokens` outside brackets, or that of the bracket that closes the span. */
  find(tokens: readonly string[], { start, end }: Span): number {
    let depth = 0;
    for (let at = start; at < end; at++) {
      if (depth === 0 && tokens.some((token) => this.code.startsWith(token, at))) return at;
      if ('([{'.includes(this.code[at]!)) depth++;
      else if (')]}'.includes(this.code[at]!) && depth-- === 0) return at;
    }
    return end;
  }

  /** Returns the span from `start` to one of `tokens`, or to the closing bracket. */
  spanFrom(start: number, ...tokens: string[]): Span {
    return { start, end: this.find(tokens, { start, end: this.code.length }) };
  }

  split({ start, end }: Span, operator: string): Span[] {
    const at = this.find([operator], { start, end });
    const first = { start: start + this.code.slice(start, at).search(/\S/), end: at };
    first.end = start + this.code.slice(start, at).trimEnd().length;
    return at === end ? [first] : [first, ...this.split({ start: at + operator.length, end }, operator)];
  }

  /**
   * Whether a condition is one that the verifier demands: that a local pointer is not null, or that the packet is long
   * enough. Without it the program does not load, so its fault tells nothing about the tests.
   */
  isForVerifier({ start, end }: Span): boolean {
    const condition = this.code.slice(start, end);
    if (/[<>]=? (\(void \*\)\(long\))?(\w+->)?data_end$|\(void \*\).* > end$/.test(condition)) return true;
    const name = /^!?(\w+)$/.exec(condition)?.[1];
    const inFunction = this.code.slice(this.code.lastIndexOf('\n}', start) + 1, start);
    return name !== undefined && new RegExp(`(\\w|,) \\*+${name}\\b`).test(inFunction);
  }

  /** Returns the sites of a condition and of its operands. A fault of an operand implies one direction of the whole. */
  sitesOf(span: Span, { toTrue, toFalse }: Directions): Site[] {
    const question = this.find(['?'], span);
    if (question < span.end) return this.sitesOfChoice(span, question);
    for (const operator of ['||', '&&']) {
      const operands = this.split(span, operator);
      if (operands.length === 1) continue;
      const isAnd = operator === '&&';
      return [
        ...conditionSite(span.start, span.end, { toTrue: toTrue && !isAnd, toFalse: toFalse && isAnd }),
        ...operands.flatMap((operand) => this.sitesOf(operand, { toTrue: isAnd, toFalse: !isAnd })),
      ];
    }
    if (this.isForVerifier(span)) return [];
    const own = conditionSite(span.start, span.end, { toTrue, toFalse });
    const open = /^!?\(/.exec(this.code.slice(span.start, span.end))?.[0];
    const inner = this.spanFrom(span.start + (open?.length ?? 0));
    const isGroup = open !== undefined && inner.end === span.end - 1;
    return isGroup ? [...own, ...this.sitesOf(inner, { toTrue: false, toFalse: false })] : own;
  }

  /** In `a ?: b`, the condition is also the value, which a probe would turn into 0 or 1. So it gets none. */
  sitesOfChoice(span: Span, question: number): Site[] {
    if (this.code[question + 1] === ':') return [];
    return this.sitesOf(this.split(span, '?')[0]!, { toTrue: true, toFalse: true });
  }

  /** Returns the offsets at which the matches of a pattern end. */
  endsOf(pattern: RegExp): { index: number; end: number }[] {
    return [...this.code.matchAll(pattern)].map((match) => ({
      index: match.index,
      end: match.index + match[0].length,
    }));
  }
}

/** Returns the sites, outer ones before those inside them. */
export function findCSites(text: string): Site[] {
  const file = new CFile(text);
  const conditions = file.endsOf(IF).flatMap(({ end }) => {
    const span = file.spanFrom(end);
    // Every test would notice a guard that drops everything.
    const isRefusal = /^\)\s*return DROP_/.test(file.code.slice(span.end, span.end + 40));
    return file.sitesOf(span, { toTrue: !isRefusal, toFalse: true });
  });
  const values = file.endsOf(VALUE).flatMap(({ end }) => {
    const span = file.spanFrom(end, ';', ',', ' = ');
    return file.code[span.end] === ';' ? file.sitesOf(span, { toTrue: false, toFalse: false }) : [];
  });
  const calls = file.endsOf(CALL).flatMap(({ index: start, end: open }): Site[] => {
    const end = file.spanFrom(open).end + 1;
    if (file.code[end] !== ';') return [];
    return [{ start, end, faults: [undefined, OMITTED], before: 'PROBE(1) ? (void)', after: ' : (void)0' }];
  });
  return [...conditions, ...values, ...calls].sort((a, b) => a.start - b.start || b.end - a.end);
}
