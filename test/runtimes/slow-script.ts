// A script that computes long enough to move to a worker thread, and pushes its result to a list.

export const SLOW_SCRIPT_RESULT = 5_000_000;
export const SLOW_SCRIPT = `
local sum = 0
while sum < ${SLOW_SCRIPT_RESULT} do sum = sum + 1 end
redis.call('RPUSH', KEYS[1], sum)
return sum`;
