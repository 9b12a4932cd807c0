// Turns TypeScript into JavaScript, for merge modules and for the console of a checkout.

import { stripTypeScriptTypes } from 'node:module';

/** Strips types and suppresses the experimental-feature warning, which would clutter the log. */
export function stripTypes(source: string): string {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return stripTypeScriptTypes(source);
  } finally {
    process.emitWarning = emitWarning;
  }
}
