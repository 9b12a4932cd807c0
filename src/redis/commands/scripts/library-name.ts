// The name of a library of functions, for code that lists libraries without loading them.

/**
 * Returns the library name from the first line, `#!lua name=NAME`. libraries.ts validates that line
 * on load.
 */
export function libraryName(code: string): string {
  return /^[^\n]*?\sname=["']?(\w+)/i.exec(code)?.[1] ?? '';
}
