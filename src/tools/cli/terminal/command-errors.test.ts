import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../../base/errors.ts';
import { adaptError } from './command-errors.ts';

function adapt(error: KvorumError, environment = {}, hasManyWrites = false): KvorumError {
  return adaptError(error, { environment, hasManyWrites }) as KvorumError;
}

test('a command with many writes does not say of its last request that nothing was done', () => {
  const refusal = new KvorumError('NOT_UPGRADED', 'too old', 'Nothing was done. Upgrade.');
  equal(adapt(refusal, {}, true).fix, 'Upgrade.');
  equal(adapt(refusal).fix, refusal.fix);
});

test('only a refused login is explained by the hidden characters of the password', () => {
  const refusal = new KvorumError('LOGIN_REFUSED', 'the password is wrong', 'Correct it.');
  const environment = { KVORUM_PASSWORD: 'secret ' };
  const cause = 'the password in KVORUM_PASSWORD has a space at its end, which is part of it';
  equal(adapt(refusal, environment).cause, cause);
  equal(adapt(refusal, { KVORUM_PASSWORD: 'secret' }).cause, undefined);
  equal(adapt(refusal, { KVORUM_PASSWORD_FILE: import.meta.dirname }).cause, undefined);
  equal(adapt(new KvorumError('NO_ANSWER', 'late', 'Wait.'), environment).cause, undefined);
});
