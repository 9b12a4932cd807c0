// Which events of keys are published: the letters of Redis' parameter notify-keyspace-events.

/** The events that commands here bring about, each with the letter of its class. */
const CLASS_OF = {
  set: '$',
  append: '$',
  setrange: '$',
  setbit: '$',
  incrby: '$',
  incrbyfloat: '$',
  del: 'g',
  expire: 'g',
  persist: 'g',
  rename_from: 'g',
  rename_to: 'g',
  copy_to: 'g',
  restore: 'g',
  expired: 'x',
  evicted: 'e',
  new: 'n',
  keymiss: 'm',
} as const;

export type EventName = keyof typeof CLASS_OF;

/** In the order in which Redis answers them. Lists, sets and their like have no commands here. */
const LETTERS = 'g$lshzxetdnKEm';
/** What `A` stands for. */
const ALL = 'g$lshzxetd';

/** The letters in the usual order; undefined if `text` has another one. */
export function eventClassesIn(text: string): string | undefined {
  const given = new Set(text.replaceAll('A', ALL));
  if ([...given].some((letter) => !LETTERS.includes(letter))) return undefined;
  const letters = [...LETTERS].filter((letter) => given.has(letter)).join('');
  return letters.replace(ALL, 'A');
}

export function isEventIn(classes: string, event: EventName): boolean {
  const letter = CLASS_OF[event];
  return classes.includes(letter) || (classes.includes('A') && ALL.includes(letter));
}
