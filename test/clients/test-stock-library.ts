// A library of Redis functions that keep a stock count.

export const STOCK = `#!lua name=stock
local function left(key) return tonumber(redis.call('GET', key) or 0) end
redis.register_function('take', function(keys, args)
  if left(keys[1]) < tonumber(args[1]) then return redis.error_reply('SOLD out') end
  return redis.call('DECRBY', keys[1], args[1])
end)
redis.register_function{
  function_name = 'left', callback = function(keys) return left(keys[1]) end,
  flags = {'no-writes'}
}`;
