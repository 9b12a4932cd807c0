// Explains a score for EXPLAINSCORE, as the tree of the clauses that match with their scores. It
// asks the matchers that have computed the score, so it needs no formula of its own.

import type { ClauseBinder } from '../clause-binder.ts';
import type { Document } from '../document-store.ts';
import { NO_MATCH } from '../matchers.ts';
import { abbreviate, refuse } from '../option-reader.ts';
import type { Clause, Query } from '../query.ts';
import { COSTS } from '../work-meter.ts';

/** A reply encodes many results in one step, so the explanation of each must be short. */
const EXPLAINED_CLAUSES_MAX = 256;
/** The text of a line, and the objects that hold it until the reply is written. */
const LINE_BYTES = 400;

/** A line, or a line with the explanations of its parts. The lines are byte strings. */
export type Explanation = string | readonly [string, readonly Explanation[]];

export function measureExplanation(explanation: Explanation): number {
  if (typeof explanation === 'string') return LINE_BYTES;
  return explanation[1].reduce((bytes, part) => bytes + measureExplanation(part), LINE_BYTES);
}

/** `score` is the result of the test that the binder's watches have just made of the document. */
export function explainScore(
  binder: ClauseBinder,
  { filter, scoring }: Query,
  { document, score }: { readonly document: Document; readonly score: number },
): Explanation {
  let lineCount = 0;
  const explain = (clause: Clause): Explanation[] => {
    const clauseScore = binder.getMatcher(clause).score(document);
    if (clauseScore === NO_MATCH) return [];
    if (++lineCount > EXPLAINED_CLAUSES_MAX) {
      refuse(
        `ERR EXPLAINSCORE describes at most ${EXPLAINED_CLAUSES_MAX} clauses that match one ` +
          'document. Use fewer clauses.',
      );
    }
    binder.meter.charge(10 * COSTS.visit);
    const line = `${describeClause(clause)}: ${clauseScore}`;
    const parts = listChildren(clause).flatMap(explain);
    return [parts.length === 0 ? line : [line, parts]];
  };
  const ofDocument = `document score ${document.score}, length ${document.length}`;
  return [`${scoring.name} (${ofDocument}): ${score}`, explain(filter)];
}

function listChildren(clause: Clause): readonly Clause[] {
  if ('children' in clause) return clause.children;
  return 'child' in clause ? [clause.child] : [];
}

function describeClause(clause: Clause): string {
  switch (clause.kind) {
    case 'word':
      return `word ${abbreviate(clause.word)}`;
    case 'phrase':
      return `phrase ${abbreviate(clause.words.join(' '))}`;
    case 'weighted':
      return `weight ${clause.weight}`;
    default:
      return 'field' in clause ? `${clause.kind} @${abbreviate(clause.field.name)}` : clause.kind;
  }
}
