// The AWS SDK reads process.env. A test that runs the SDK in its own process replaces the user's
// settings there, so that every request goes to a server of the test.

import type { TestContext } from 'node:test';

type Variables = Readonly<Record<string, string | undefined>>;

const REPLACED = /^(AWS_|HOME$|(https?|no)_proxy$)/i;

/**
 * Sets `variables` until the test ends, and turns the look-up of instance metadata off.
 * AWS_ENDPOINT_URL applies to all services, including STS and SSO. Call it once in a test.
 */
export function useAwsEnvironment(t: TestContext, endpoint: string, variables: Variables): void {
  const original = { ...process.env };
  replace({ ...variables, AWS_ENDPOINT_URL: endpoint, AWS_EC2_METADATA_DISABLED: 'true' });
  t.after(() => replace(original));
}

function replace(variables: Variables): void {
  for (const name of Object.keys(process.env)) {
    if (REPLACED.test(name)) delete process.env[name];
  }
  Object.assign(process.env, variables);
}
