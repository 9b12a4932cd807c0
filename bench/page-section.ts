// Reads and replaces the generated sections of a Markdown page. A section lies between the comments
// `<!-- begin NAME -->` and `<!-- end -->`.

const END = '<!-- end -->';
const beginOf = (name: string) => `<!-- begin ${name} -->`;

/** Returns the text of the named section, or an empty string if it is missing. */
export function findSection(page: string, name: string): string {
  const from = page.indexOf(beginOf(name));
  return from < 0 ? '' : page.slice(from + beginOf(name).length, page.indexOf(END, from)).trim();
}

/** Returns `page` with the named section replaced, or appended if it is missing. */
export function withSection(page: string, name: string, text: string): string {
  const section = `${beginOf(name)}\n${text}\n${END}`;
  const from = page.indexOf(beginOf(name));
  if (from < 0) return `${page.trimEnd()}\n\n${section}\n`;
  const to = page.indexOf(END, from) + END.length;
  return page.slice(0, from) + section + page.slice(to);
}

/** Returns the cells of a row of a table. */
export function splitCells(line: string): string[] {
  return line
    .split('|')
    .slice(1, -1)
    .map((cell) => cell.trim());
}
