// The classes of keyspace events to publish: the letters of Redis' notify-keyspace-events.

/** Maps each event that Kvorum's commands can cause to the letter of its class. */
const CLASS_OF = {
  set: '$',
  append: '$',
  setrange: '$',
  setbit: '$',
  incrby: '$',
  incrbyfloat: '$',
  hset: 'h',
  hdel: 'h',
  hincrby: 'h',
  hincrbyfloat: 'h',
  sadd: 's',
  srem: 's',
  spop: 's',
  sinterstore: 's',
  sunionstore: 's',
  sdiffstore: 's',
  zadd: 'z',
  zincr: 'z',
  zrem: 'z',
  zremrangebyscore: 'z',
  zremrangebyrank: 'z',
  zremrangebylex: 'z',
  zpopmin: 'z',
  zpopmax: 'z',
  zrangestore: 'z',
  zunionstore: 'z',
  zinterstore: 'z',
  zdiffstore: 'z',
  lpush: 'l',
  rpush: 'l',
  lpop: 'l',
  rpop: 'l',
  linsert: 'l',
  lset: 'l',
  lrem: 'l',
  ltrim: 'l',
  sortstore: 'l',
  georadiusstore: 'z',
  geosearchstore: 'z',
  xadd: 't',
  xdel: 't',
  xtrim: 't',
  xsetid: 't',
  'xgroup-create': 't',
  'xgroup-setid': 't',
  'xgroup-destroy': 't',
  'xgroup-createconsumer': 't',
  'xgroup-delconsumer': 't',
  pfadd: '$',
  del: 'g',
  move_from: 'g',
  move_to: 'g',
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

/** All class letters in the order in which Redis prints them. */
const CLASS_LETTERS = 'g$lshzxetdnKEm';
/** The classes that `A` stands for. */
const ALL_CLASSES = 'g$lshzxetd';

/**
 * Normalizes class letters to the canonical order. Returns undefined if `text` has an invalid
 * letter.
 */
export function parseEventClasses(text: string): string | undefined {
  const requested = new Set(text.replaceAll('A', ALL_CLASSES));
  if ([...requested].some((letter) => !CLASS_LETTERS.includes(letter))) return undefined;
  const letters = [...CLASS_LETTERS].filter((letter) => requested.has(letter)).join('');
  return letters.replace(ALL_CLASSES, 'A');
}

export function isEventEnabled(classes: string, event: EventName): boolean {
  const letter = CLASS_OF[event];
  return classes.includes(letter) || (classes.includes('A') && ALL_CLASSES.includes(letter));
}
