// security.test.ts provokes the other causes with real connections.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { diagnoseLink } from './link-diagnosis.ts';

test('tells wrong clocks, unknown names and broken networks from a stopped node', () => {
  const cases = [
    ['tls', 'CERT_NOT_YET_VALID', 'clock'],
    ['tls', 'CERT_HAS_EXPIRED', 'clock'],
    ['connect', 'ENOTFOUND', 'address'],
    ['connect', 'EHOSTUNREACH', 'network'],
    ['open', 'ETIMEDOUT', 'network'],
    ['open', 'ECONNRESET', 'closed-port'],
  ] as const;
  for (const [step, code, cause] of cases) {
    const error = Object.assign(new Error(code), { code });
    equal(diagnoseLink({ step, error, usesTls: true, hasSecret: true }).cause, cause, code);
  }
});
