// Recognizes a chunk with one command, without parsing or validating its arguments.

const ASTERISK = 0x2a;
const DOLLAR = 0x24;
const CARRIAGE_RETURN = 0x0d;
const ZERO = 0x30;

/**
 * Whether the bytes are exactly one array of bulk strings, so that a parser which begins with them
 * finds no second command. It is false for an inline command.
 */
export function isSingleCommand(bytes: Buffer): boolean {
  let at = 0;
  // The first line has the number of the further lines with a length.
  for (let linesLeft = 1; linesLeft > 0; linesLeft--) {
    const isFirst = at === 0;
    if (at >= bytes.length || bytes[at] !== (isFirst ? ASTERISK : DOLLAR)) return false;
    let number = 0;
    for (at += 1; at < bytes.length && bytes[at] !== CARRIAGE_RETURN; at++) {
      const digit = (bytes[at] as number) - ZERO;
      if (digit < 0 || digit > 9) return false;
      number = 10 * number + digit;
    }
    if (isFirst) linesLeft += number;
    at += isFirst ? 2 : number + 4;
  }
  return at === bytes.length;
}
