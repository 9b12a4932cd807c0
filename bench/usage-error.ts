// An error in the command line or a missing prerequisite. It is printed without a stack trace.

export class UsageError extends Error {}
