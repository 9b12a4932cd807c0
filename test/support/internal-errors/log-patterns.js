// Decides whether a line of a node's log reports a bug. Most handlers log only the message of what
// they have caught, often as a warning. So the level says nothing, and the text must decide.

const INTERNAL_ERROR = new RegExp(
  [
    // Kvorum's own words for a bug.
    /assertion failed|internal error|has a bug|is a bug/,
    // The name of an error of the runtime, or a stack trace.
    /\b(Type|Range|Reference|Assertion)Error\b|\n {4}at /,
    // The messages of V8.
    /Cannot (read|set|write) (propert|private)|Cannot (destructure|convert|mix BigInt|use 'in')/,
    /Cannot (assign to read only|add) property|Receiver must be an instance|incompatible receiver/,
    /is not (a function|a constructor|(async )?iterable)|\w is not defined$|before initialization/,
    /Maximum call stack|Invalid ((typed )?array|string) length|Invalid (time|count) value/,
    /cannot be converted to a BigInt|detached ArrayBuffer|maximum size exceeded/,
    /Reduce of empty array|offset is out of bounds|outside the bounds of the DataView/,
    // The messages of Node.js for wrong arguments.
    /is out of range\. It must be|outside (of )?buffer bounds/,
    /argument must be (of type|an instance)/,
  ]
    .map(({ source }) => source)
    .join('|'),
);

/** These events are logged for bugs only, also if the thrown value is no Error. */
const BUG_EVENTS = new Set(['crash', 'command-failed']);
/** The text of this event comes from a user's script. */
const USER_EVENT = 'script-says';

/**
 * Returns the line as text if it reports an internal error, and otherwise undefined.
 *
 * @param {string} node
 * @param {string} event
 * @param {Readonly<Record<string, unknown>>} fields
 */
export function describeInternalError(node, event, fields = {}) {
  if (event === USER_EVENT) return undefined;
  const texts = [event, ...Object.values(fields).filter((value) => typeof value === 'string')];
  const isInternal = BUG_EVENTS.has(event) || texts.some((text) => INTERNAL_ERROR.test(text));
  return isInternal ? [node, ...texts].join(': ') : undefined;
}
