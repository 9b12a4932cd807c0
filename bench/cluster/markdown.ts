// Formats results as Markdown that is also readable in a terminal.

const MEGABYTE = 1024 * 1024;

/** The first `textColumns` columns are aligned left and the others right. */
export function table(rows: readonly (readonly string[])[], textColumns = 1): string[] {
  const [header = [], ...body] = rows;
  const widths = header.map((_, i) => Math.max(3, ...rows.map((row) => row[i]?.length ?? 0)));
  const line = (row: readonly string[]) => {
    const cells = widths.map((width, i) => {
      return i < textColumns ? (row[i] ?? '').padEnd(width) : (row[i] ?? '').padStart(width);
    });
    return `| ${cells.join(' | ')} |`;
  };
  const rule = widths.map((width, i) => '-'.repeat(width - 1) + (i < textColumns ? '-' : ':'));
  return [header, rule, ...body].map(line);
}

/** Combines rows of equal length into one row, whose cells have the form `a/b`. */
export function joinCells(rows: readonly (readonly string[])[]): string[] {
  const [first = []] = rows;
  return first.map((_, column) => rows.map((row) => row[column]).join('/'));
}

/** Returns a dash for a figure that could not be measured. */
export function fixed(value: number, digits = 0): string {
  if (!Number.isFinite(value)) return '–';
  const precision = { minimumFractionDigits: digits, maximumFractionDigits: digits };
  return value.toLocaleString('en', precision);
}

export function megabytes(bytes: number): string {
  return fixed(bytes / MEGABYTE, bytes < 10 * MEGABYTE ? 1 : 0);
}

/** Formats a message from a server as inline code, so that it cannot be read as markup. */
export function code(text: string): string {
  return `\`${text.replace(/[`\s]/g, ' ').replaceAll('<!--', '<!-').slice(0, 160)}\``;
}
