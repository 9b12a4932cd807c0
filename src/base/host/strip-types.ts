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

/** Hides the warning that Node.js 23 and 24.0 print when this thread imports TypeScript. */
export function suppressStrippingWarning(): void {
  const { emitWarning } = process;
  process.emitWarning = (warning: string | Error, ...rest: unknown[]) => {
    if (String(warning).startsWith('Type Stripping is an experimental')) return;
    Reflect.apply(emitWarning, process, [warning, ...rest]);
  };
}
