// Shows the progress of long operations on standard error: one line that is rewritten on a
// terminal, and occasional lines elsewhere. Standard output stays free for results.

const TERMINAL_MS = 250;
const PLAIN_MS = 10_000;

/**
 * Shows `title`, the elapsed seconds and the result of `describe()` until the returned function is
 * called. That function prints a final line with `title` and its argument.
 */
export function showProgress(title, describe) {
  const startedAt = Date.now();
  const isTerminal = process.stderr.isTTY === true;
  const draw = () => {
    const seconds = Math.round((Date.now() - startedAt) / 1000);
    const line = `${title}: ${describe()} (${seconds} s)`;
    process.stderr.write(isTerminal ? `\r\x1b[K${line.slice(0, columns())}` : `${line}\n`);
  };
  draw();
  const timer = setInterval(draw, isTerminal ? TERMINAL_MS : PLAIN_MS);
  return (finalStatus) => {
    clearInterval(timer);
    const seconds = ((Date.now() - startedAt) / 1000).toFixed(1);
    const start = isTerminal ? '\r\x1b[K' : '';
    process.stderr.write(`${start}${title}: ${finalStatus} (${seconds} s)\n`);
  };
}

function columns() {
  return (process.stderr.columns ?? 80) - 1;
}
