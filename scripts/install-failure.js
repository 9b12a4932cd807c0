// Explains why `npm ci` failed: npm's last lines, the probable reason, and a fix.

const LINES_MAX = 20;

// The first pattern that matches npm's output applies.
const REASONS = [
  {
    pattern: /ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ECONNRESET|ENETUNREACH|ETIMEDOUT|network request/,
    why: 'this machine is offline, or cannot reach the package registry that npm is set to.',
    fix: 'check the connection and npm config get registry, proxy, https-proxy; then run it again.',
  },
  {
    pattern: /CERT|SELF_SIGNED|UNABLE_TO_VERIFY|UNABLE_TO_GET_ISSUER/,
    why:
      'npm does not trust the certificate of its registry; a proxy may be intercepting the ' +
      'connection.',
    fix: 'point npm at the certificate: npm config set cafile FILE; then run it again.',
  },
  {
    pattern: /\bE40[13]\b/,
    why: 'the configured npm registry refused access.',
    fix: 'check npm config get registry, and run npm login if required; then run it again.',
  },
  {
    pattern: /\bE404\b|ETARGET|notarget/,
    why: 'the configured npm registry is missing one of the packages.',
    fix: 'check npm config get registry: it may be an incomplete mirror; then run it again.',
  },
  {
    pattern: /ENOSPC/,
    why: 'the disk is full.',
    fix: 'free about 500 MB of disk space, then run it again.',
  },
  {
    pattern: /EACCES|EPERM|EROFS/,
    why:
      'this user has no write permission here, perhaps because of an earlier run as ' +
      'another user.',
    fix: 'take ownership of this directory (and of npm config get cache), then run it again.',
  },
  {
    pattern: /EUSAGE|not in sync/,
    why: 'package.json and package-lock.json disagree.',
    fix: 'run  npm install  once, and commit the lock file.',
  },
  {
    pattern: /EINTEGRITY/,
    why:
      'a package does not match the lock file: the cache is corrupt or a mirror altered the ' +
      'package.',
    fix:
      'run  npm cache clean --force  and try again; if the error persists, do not trust ' +
      'the mirror.',
  },
];

const UNKNOWN = {
  why: 'unknown; see the npm output above.',
  fix: 'run  npm ci  manually to see the full output.',
};

const NO_NPM = {
  why: 'there is no npm on the PATH.',
  fix: 'install Node.js with npm, then run it again.',
};

/** `startError` is set if npm could not be started. */
export function explain(output, startError) {
  const lines = output.trimEnd().split('\n').slice(-LINES_MAX);
  const quoted = lines.map((line) => `  | ${line}`).join('\n');
  const { why, fix } = startError === undefined ? reasonFor(output) : NO_NPM;
  return `npm ci failed.\n${quoted}\n  Why:        ${why}\n  What to do: ${fix}`;
}

function reasonFor(output) {
  return REASONS.find(({ pattern }) => pattern.test(output)) ?? UNKNOWN;
}
