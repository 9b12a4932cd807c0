// The globals that Redis adds to Lua: `redis` (which Valkey also calls `server`), `os.clock`, and a
// `pcall` that returns the text of an error table. Clients match the error texts, so they are those
// of redis-server.

import { REDIS_VERSION } from '../../../base/versions.ts';
import {
  allocateString,
  checkPresent,
  index,
  LuaError,
  LuaTable,
  type LuaValue,
  type Members,
  maySuspend,
  NO_VALUES,
  protectedCall,
  type Results,
  RunLocal,
  readOnlyLibrary,
  spend,
  suspend,
  toInt64,
  toNumber,
  toText,
  truncateAtNul,
  type Values,
  withStatus,
} from '../../../parts/lua/lua.ts';
import { numberToArgument, tagged, toLua, withErrorCode } from './lua-conversion.ts';
import { sha1Of } from './script-cache.ts';
import { LOG_LEVELS, type ScriptHost } from './script-host.ts';
import {
  COMMAND_BYTES_MAX,
  isList,
  type Protocol,
  toBuffer,
  ValueLimitError,
} from './script-values.ts';

const WORK_PER_COMMAND = 1_000;
/**
 * The work charged for each clock reading. The host keeps the readings for a restart, and this
 * charge bounds their number.
 */
const WORK_PER_CLOCK_READING = 1_000;
const WORK_PER_LOG_LINE = 30_000;
const LOG_LINE_BYTES_MAX = 16 * 1024;
const REPLICATE_ALL = 3;

/** The server's side of the current run. The engine sets `host` before the script starts. */
export const scriptState = new RunLocal(() => ({
  host: undefined as ScriptHost | undefined,
  protocol: 2 as Protocol,
  /** Set while a call of a function repeats the top-level code of its library. */
  isLogMuted: false,
}));

function host(): ScriptHost {
  return scriptState.get().host as ScriptHost;
}

export function apiError(message: string): LuaError {
  return new LuaError(tagged('err', `ERR ${message}`));
}

/** The members of `redis` that a library can also use while it is being loaded. */
export const BASIC_API: Members = {
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
  REPL_NONE: 0,
  REPL_AOF: 1,
  REPL_SLAVE: 2,
  REPL_REPLICA: 2,
  REPL_ALL: REPLICATE_ALL,
  REDIS_VERSION,
  // The Redis version as a number, with one byte per component: 7.4.0 is 0x070400.
  REDIS_VERSION_NUM: REDIS_VERSION.split('.').reduce((sum, part) => sum * 256 + Number(part), 0),
  SERVER_NAME: 'kvorum',
  log,
};

export const FULL_API: Members = {
  ...BASIC_API,
  call: commandCaller((error) => {
    throw error;
  }),
  pcall: commandCaller((error) => error.value),
  acl_check_cmd(args) {
    const words = toWords(args);
    if (words instanceof LuaError) throw words;
    const isAllowed = host().isAllowed(words);
    if (isAllowed === undefined) throw apiError('Invalid command passed to redis.acl_check_cmd()');
    return isAllowed;
  },
  error_reply: (args) => {
    return replyTable(args, 'err', (text) => withErrorCode(truncateAtNul(text).replace(/^-/, '')));
  },
  status_reply: (args) => replyTable(args, 'ok', (text) => text),
  sha1hex(args) {
    if (args.length !== 1) throw apiError('wrong number of arguments');
    const text = toText(args[0]) ?? '';
    spend(1_000 + 2 * text.length);
    return sha1Of(Buffer.from(text, 'latin1'));
  },
  setresp(args) {
    if (args.length !== 1) throw apiError('redis.setresp() requires one argument.');
    const protocol = toInteger(args[0]);
    if (protocol !== 2 && protocol !== 3) throw apiError('RESP version must be 2 or 3.');
    scriptState.get().protocol = protocol;
    return NO_VALUES;
  },
  // The effects of a script are always replicated, so replicate_commands and set_repl do nothing
  // but check their arguments.
  replicate_commands: () => true,
  set_repl(args) {
    if (args.length !== 1) throw apiError('redis.set_repl() requires two arguments.');
    if ((toInteger(args[0]) & ~REPLICATE_ALL) === 0) return NO_VALUES;
    throw apiError('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.');
  },
  // The debugger functions return what Redis returns outside its debugger.
  breakpoint: () => false,
  debug: () => NO_VALUES,
};

/** Returns the globals for scripts, with `api` as the table `redis`. */
export function redisGlobals(api: LuaTable): Members {
  return {
    redis: api,
    server: api,
    os: readOnlyLibrary({ clock }),
    pcall(args) {
      const outcome = protectedCall(checkPresent(args, 0), args.slice(1));
      if (!(outcome instanceof LuaError && outcome.value instanceof LuaTable)) {
        return withStatus(outcome);
      }
      const message = index(outcome.value, 'err');
      // For a table without a string in `err`, redis-server returns that field as a third value.
      return toText(message) === undefined ? [false, outcome.value, message] : [false, message];
    },
  };
}

function clock(): number {
  spend(WORK_PER_CLOCK_READING);
  return host().seconds();
}

function toInteger(value: LuaValue): number {
  return toInt64(toNumber(value) ?? 0);
}

function toWords(args: Values): string[] | LuaError {
  if (args.length === 0) {
    return apiError('Please specify at least one argument for this redis lib call');
  }
  const words = new Array<string>(args.length);
  let bytes = 0;
  for (let at = 0; at < args.length; at++) {
    const arg = args[at];
    const word = typeof arg === 'number' ? numberToArgument(arg) : arg;
    if (typeof word !== 'string') {
      return apiError('Lua redis lib command arguments must be strings or integers');
    }
    words[at] = word;
    bytes += word.length;
  }
  if (bytes > COMMAND_BYTES_MAX) throw new ValueLimitError('bytes');
  spend(WORK_PER_COMMAND + 100 * words.length + bytes);
  return words;
}

/** Returns `redis.call` or `redis.pcall`, which differ in what they do with an error. */
function commandCaller(onError: (error: LuaError) => LuaValue): (args: Values) => Results {
  return function callCommand(args) {
    const words = toWords(args);
    if (words instanceof LuaError) return onError(words);
    const { host, protocol } = scriptState.get();
    const reply = (host as ScriptHost).call(words, protocol, maySuspend());
    if (reply === undefined) return suspend(callCommand);
    const hasKind = typeof reply === 'object' && reply !== null && !isList(reply);
    return hasKind && reply.kind === 'error' ? onError(new LuaError(toLua(reply))) : toLua(reply);
  };
}

function replyTable(args: Values, field: string, normalize: (text: string) => string): LuaValue {
  const [text] = args;
  if (args.length !== 1 || typeof text !== 'string') {
    return apiError('wrong number or type of arguments').value;
  }
  allocateString(text.length);
  return tagged(field, normalize(text));
}

function log(args: Values): Results {
  if (args.length < 2) throw apiError('redis.log() requires two arguments or more.');
  if (toNumber(args[0]) === undefined)
    throw apiError('First argument must be a number (log level).');
  const level = LOG_LEVELS[toInteger(args[0])];
  if (level === undefined) throw apiError('Invalid debug level.');
  if (scriptState.get().isLogMuted) return NO_VALUES;
  spend(WORK_PER_LOG_LINE);
  let line = '';
  for (let at = 1; at < args.length && line.length < LOG_LINE_BYTES_MAX; at++) {
    const text = toText(args[at])?.slice(0, LOG_LINE_BYTES_MAX);
    if (text !== undefined) line += at === 1 ? text : ` ${text}`;
  }
  host().log(level, toBuffer(line.slice(0, LOG_LINE_BYTES_MAX)).toString());
  return NO_VALUES;
}
