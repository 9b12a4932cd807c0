// Quotes text for the commands that Kvorum suggests, so that a POSIX shell reads it as one word.

export function asShellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
