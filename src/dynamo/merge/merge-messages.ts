// The messages between a node and the thread that runs a user's merge module.

import type { LawVerdict } from './law-verdict.ts';
import type { MergeInput } from './merge-function.ts';

/**
 * A request to the merge job. `module` is the URL of a module or the name of a built-in function.
 */
export type MergeJobRequest =
  | { readonly kind: 'load'; readonly module: string }
  | { readonly kind: 'merge'; readonly module: string; readonly inputs: readonly MergeInput[] }
  | { readonly kind: 'try'; readonly module: string; readonly recorded: readonly Uint8Array[] };

export type MergeJobResponse =
  | { readonly kind: 'loaded' }
  | { readonly kind: 'merged'; readonly value: Uint8Array }
  | { readonly kind: 'tried'; readonly verdict: LawVerdict }
  /** The module threw during the merge. */
  | { readonly kind: 'failed'; readonly why: string };
