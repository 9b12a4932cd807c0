// The canaries load this module into real nodes. It breaks every command that turns an argument
// with the text "canary" into a string, as EVALSHA does.

const decode = Buffer.prototype.toString;

Buffer.prototype.toString = function (...args) {
  const text = decode.apply(this, args);
  if (text === 'canary') throw new TypeError('the injected bug');
  return text;
};
