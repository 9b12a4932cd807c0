// Finds the commands that a page of the manual prints.

/** A command line, and whether the page tells the reader to run it as it is. */
export interface PrintedCommand {
  readonly words: readonly string[];
  readonly isComplete: boolean;
}

const SHELL_BLOCK = /^```sh\n(.*?)^```/gms;
const ANY_BLOCK = /^```.*?^```/gms;
/** The program at the start of a shell command, and its arguments up to an operator or comment. */
const INVOCATION =
  /(?:^|&& |\|\| |\| |; |\$\(|npx | -- )kvorum((?: +(?:"[^"]*"|'[^']*'|[^\s"'#&|;<>()])+)+)/g;

/** Returns the lines of the page's shell blocks, without the output below a `$` prompt. */
export function listShellLines(page: string): string[] {
  return [...page.matchAll(SHELL_BLOCK)].flatMap(([, block = '']) => {
    const lines = block.replaceAll(/\\\n\s*/g, '').split('\n');
    const typed = block.startsWith('$ ') ? lines.filter((line) => line.startsWith('$ ')) : lines;
    return typed.map((line) => line.replace(/^\$ /, '').trim()).filter((line) => line !== '');
  });
}

/** A command in a sentence may be only a name, as in "`kvorum clone` turns", unless it is run. */
export function listKvorumCommands(page: string): PrintedCommand[] {
  const inBlocks = listShellLines(page).flatMap((line) => findInvocations(line, true));
  const spans = page
    .replaceAll(ANY_BLOCK, '')
    .matchAll(/(\b[Rr]un\s+\[?)?`([^`]+)`( on\b| with\b)?/g);
  const inSentences = [...spans].flatMap(([, run, code = '', argumentsFollow]) => {
    return findInvocations(code.replaceAll(/\s+/g, ' '), run !== undefined && !argumentsFollow);
  });
  return [...inBlocks, ...inSentences];
}

function findInvocations(line: string, isComplete: boolean): PrintedCommand[] {
  return [...line.matchAll(INVOCATION)].map(([, text = '']) => {
    const words = text.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? [];
    return { words: words.map((word) => word.replaceAll(/["']/g, '')), isComplete };
  });
}
