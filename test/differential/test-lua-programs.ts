// Generates Lua scripts from a seed: whole programs, and calls of library functions with ordinary
// and odd arguments. Every script ends, and none depends on the order of a table's hash part.

/**
 * Lua code that defines `emit(...)`, which appends its arguments to the reply, and `try(f)`, which
 * emits the result of `pcall(f)`.
 */
export const PRELUDE = `local out = {} local function show(v, depth)
  if type(v) == 'string' then return '"' .. v .. '"' end
  if type(v) == 'function' or type(v) == 'thread' then return type(v) end
  if type(v) ~= 'table' then return tostring(v) end
  if depth > 2 then return 'table' end
  local items = {}
  for k, x in next, v do items[#items + 1] = show(k, depth + 1) .. '=' .. show(x, depth + 1) end
  table.sort(items) return '{' .. table.concat(items, ',') .. '}' end
local function emit(...) local items = {}
  for i = 1, select('#', ...) do items[i] = show((select(i, ...)), 0) end
  out[#out + 1] = table.concat(items, ' ') return ... end
local function try(f) emit(pcall(f)) end `;

type Grammar = Readonly<Record<string, readonly string[]>>;

const words = (text: string) => text.trim().split(/\s+/);
const lines = (text: string) => text.trim().split(/\s*(?:\n| ¦ )\s*/);

/**
 * The grammar of programs. `<rule>` is replaced by one of the rule's alternatives; at the depth
 * limit, the first alternative is used.
 */
const PROGRAM: Grammar = {
  number: words('1 2 3 5 7 10 0.5 100 255 1e3 0x10 3.25 1e15 2^31'),
  variable: words('a b c d up'),
  string: words(`'x' "abc" '10' '0x1f' '' [[long]] '1e2' '\\65\\n'`),
  atom: words('<number> <number> <variable> <variable> <variable> <string> nil true false t m'),
  operator: words('+ + - * / % .. == ~= < <= > >= and or and or'),
  key: words(`1 2 3 'x' 'y' <variable> <value>`),
  value: lines(`<atom> ¦ <atom> ¦ <atom> ¦ <sum> ¦ <sum> ¦ <sum> ¦ (<value> <operator> <value>)
    <sum> <operator> <sum> ¦ not <value> ¦ - <sum> ¦ #<string> ¦ #<variable> ¦ t[<key>] ¦ t.x ¦ m.y
    <variable>.x ¦ <call> ¦ <call> ¦ (<call>) ¦ (...) ¦ ... ¦ {<values>} ¦ {x = <value>, <values>}
    {[<key>] = <value>; <value>, y = <value>} ¦ (<test> and <value> or <value>) ¦ #{<values>}
    (function(a, ...) <block> return <values> end)(<values>)`),
  sum: lines(`<number> ¦ <number> ¦ <variable> ¦ <sum> + <sum> ¦ <sum> * <sum> ¦ (<sum> - <sum>)
    <sum> % 7 ¦ id(<sum>) ¦ bump() ¦ m + <sum> ¦ select('#', <values>)
    <sum> + 1 + a + 2 - id(3) + 4 + b + 5 + 6 - 7 + bump()`),
  test: lines(`a ¦ <sum> < <sum> ¦ <sum> >= <sum> ¦ <value> == <value> ¦ not (<test>) ¦ <value>
    <test> and <test> ¦ <test> or <test>`),
  values: lines('<value> ¦ <value> ¦ <value>, <value> ¦ <value>, <values> ¦ <value>, <call>'),
  call: lines(`id() ¦ id(<values>) ¦ emit(<values>) ¦ bump() ¦ m(<values>) ¦ t:get(<key>)
    select(2, 0, <values>) ¦ unpack({<values>}) ¦ type(<value>) ¦ tonumber(<value>)
    pcall(function(...) <block> end, <values>) ¦ <variable>(<values>) ¦ math.max(<sum>, <sum>)
    coroutine.wrap(function(...) id(coroutine.yield(<values>)) end)(<values>)`),
  target: words('<variable> <variable> t[<key>] t.x m.z <variable>.y'),
  block: lines('emit(a) ¦ <statement> ¦ <statement>; <statement> ¦ <statement>; <block>'),
  statement: lines(`emit(<values>) ¦ emit(<values>) ¦ <variable> = <sum> ¦ <target> = <value>
    <target>, <target> = <values> ¦ local <variable> = <value> ¦ local a, b, c = <values> ¦ <call>
    if <test> then <block> end ¦ if <test> then <block> elseif <test> then <block> else <block> end
    for a = 1, 3 do <block> end ¦ for i = 3, 1, -1.5 do <block>; if <test> then break end end
    for b, c in ipairs({<values>}) do <block> end ¦ for c, d in pairs({1, nil, 3}) do <block> end
    do local n = 0 while n < 2 and (<test>) do n = n + 1; <block> end end
    do local n = 0 repeat n = n + 1; local d = <value>; <block> until n > 1 or d end
    do local f = {} for i = 1, 2 do f[i] = function() i = i + 1 return i, a end end
    do <block> end ¦ if <test> then return <values> end ¦ if <test> then error(<atom>, <level>) end
    local function f(b, ...) <block>; return <values> end emit(f(<values>))`).map((line) => {
    return line.startsWith('do local f') ? `${line} emit(f[1](), f[2](), f[1]()) end` : line;
  }),
  level: words('0 1 2 3'),
};

const PROGRAM_START = `local up = 4 local function id(...) return ... end
local function bump() up = (tonumber(up) or 0) + 1 return up end
local meta = {__index = function(_, k) return k end, __call = function(_, ...) return ... end}
meta.__newindex = function(_, k, v) emit('set', k, v) end
for _, event in ipairs{'add', 'sub', 'mul', 'div', 'mod', 'unm', 'concat', 'lt'} do
  meta['__' .. event] = function(x, y) emit(event, type(x), type(y)) return 6 end end
local m = setmetatable({}, meta) `;

const LIBRARY_CALLS: Grammar = {
  int: words('1 0 2 3 -1 -2 5 8 -7 100 1.9'),
  float: words(`1 0 0.5 1.5 2.5 -0.125 1e15 123456789012345 0.1 1/3 -2/3 1e100 1e-5 2^53 2^63 -2^63
    2^31 255 -129 65536 99999.5 1e21 5e-324 1/0 -1/0 0.00001234 1234.5678 9.995 25 1e14 -1`),
  numeral: words('1 0 . e - + x 0x f 9 _ E p inf 1e 5'),
  text: words(`'hello_world' '' 'a' 'abcabc' 'a.b(c(d)e)f' 'x=1,y=22' '\\0a\\200\\n' 'AbC_12' 42`),
  any: words('<int> <float> <text> nil true {} {1,2,3} type'),
  set: words('a b c . %a %d %w %s %A %p %x %l %u %c %z [a-c] [^a-c] [%d_] []] [a-] %. %( _ l = ]'),
  piece: words(`<set> <set> <set>* <set>+ <set>- <set>? (<pattern>) (<set>+) () %b() %f[%w] %1
    <set>* <set> <odd>`),
  odd: words('% [ ( ) %f %b $ ^ [^ %2 %0 *'),
  pattern: words('<piece> <piece> <piece><piece> <piece><pattern> ^<pattern> <pattern>$'),
  replacement: lines(`'-' ¦ '%0%0' ¦ '<%1>' ¦ '%2' ¦ '%%' ¦ '%' ¦ 7 ¦ {a = 1, b = false, c = {}}
    string.upper ¦ function(...) return select('#', ...) end ¦ function() end`),
  flags: ['', '', '', '-', '+', ' ', '#', '0', '-0', '+0', '#0', '------'],
  width: ['', '', '1', '8', '20', '.0', '.1', '.3', '12.4', '.14', '.17', '.30', '.', '100'],
  conversion: words('d i u o x X e E f g G g f s q c y'),
  data: lines(`<int> ¦ <float> ¦ <text> ¦ true ¦ {} ¦ {<data>, <data>} ¦ {k = <data>} ¦ cjson.null
    {[<int>] = <data>} ¦ {<data>, nil, <data>}`),
  json: lines(`1 ¦ "a" ¦ [<json>,<json>] ¦ {"k":<json>} ¦ [] ¦ {} ¦ null ¦ true ¦ -1.5e3
    <json> <json>
    "\\u00e9\\n\\/" ¦ "\\ud83d\\ude00" ¦ "\\ud83d" ¦ "\\x" ¦ [<json> ¦ {<json>} ¦ {"k" <json>} ¦ "a
    <numeral><numeral> ¦ tru ¦ [<json>,] ¦ {"a":<json>,"b":<json>} ¦ "\\udc00" ¦ Infinity`),
  layout: words('b B h H i I l L f d i3 I2 i8 x s c2 c0 > < ! !4 T z'),
  byte: words('1 0 127 129 145 146 161 192 194 195 202 203 204 205 207 208 211 217 220 222 255 97'),
  slot: words('1 2 3 4 5 6 7 8 9'),
  item: words('1 1 nil'),
  items: words('<item> <item>,<items> <item>,<item>,<items>'),
  call: lines(`string.format('%<flags><width><conversion>', <float>)
    string.format('%<flags><width><conversion>', <float>) ¦ tostring(<float> * <float>)
    string.format('a%<width>s%%%<conversion>', <text>, <any>) ¦ tostring(<float> / <float>)
    string.find(<text>, '<pattern>', <int>) ¦ string.match(<text>, '<pattern>')
    string.gsub(<text>, '<pattern>', <replacement>) ¦ string.gsub(<text>, '<pattern>', '.', <int>)
    (function() for a, b in string.gmatch(<text>, '<pattern>') do emit(a, b) end end)()
    string.find(<text>, <text>, <int>, true) ¦ string.sub(<text>, <int>, <any>)
    string.byte(<text>, <int>, <int>) ¦ string.<unary>(<any>) ¦ string.rep(<text>, <int>)
    tonumber('<numeral><numeral><numeral>') ¦ tonumber(' <numeral><numeral> ', <base>)
    math.<math>(<float>) ¦ math.<math>(<any>, <int>) ¦ bit.<bit>(<float>, <int>) ¦ <float> % <float>
    select(<int>, <any>, <any>) ¦ unpack({<items>}, <int>, <int>) ¦ <base_function>(<any>, <any>)
    table.concat({<text>, <int>, <any>}, <text>, <int>) ¦ #{<items>} ¦ table.maxn({<items>})
    (function(t) table.insert(t, <int>, 9) return t, table.remove(t, <int>) end){1, 2, 3}
    (function(t) t[<slot>] = 1 t[<slot>] = <item> return #t end){<items>}
    cjson.encode(<data>) ¦ cjson.decode([=[<json> ]=]) ¦ cjson.decode([=[<json> ]=])
    cmsgpack.pack(<data>) ¦ cmsgpack.unpack(cmsgpack.pack(<data>, <data>))
    cmsgpack.unpack(string.char(<byte>, <byte>, <byte>, <byte>, <byte>))
    struct.pack('<layout><layout><layout>', <float>, <any>, <int>) ¦ struct.size('<layout><layout>')
    struct.unpack('<layout><layout><layout>', '\\2bc\\0\\255\\254fghijklmnop\\200q', <slot>)
    math.randomseed(<float>), math.random(), math.random(100), math.random(<int>, <int>)`),
  unary: words('upper lower reverse len char'),
  base: words('2 8 10 16 36 1'),
  math: words('floor ceil abs sqrt modf frexp fmod max min ldexp deg rad'),
  bit: words('band bor bxor lshift rshift arshift rol ror tobit tohex bnot bswap'),
  base_function: words('rawget rawequal next assert type tonumber setmetatable unpack ipairs'),
};

class Generator {
  #state: number;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 2_654_435_761) || 1;
  }

  below(count: number): number {
    this.#state ^= this.#state << 13;
    this.#state ^= this.#state >>> 17;
    this.#state ^= this.#state << 5;
    return (this.#state >>> 0) % count;
  }

  expand(grammar: Grammar, text: string, depth: number): string {
    return text.replace(/<(\w+)>/g, (_, rule: string) => {
      const choices = grammar[rule] as readonly string[];
      const isLeaf = !choices.some((choice) => /<\w+>/.test(choice));
      const choice = choices[depth > 0 || isLeaf ? this.below(choices.length) : 0] as string;
      return this.expand(grammar, choice, depth - 1);
    });
  }
}

/**
 * Generates a block of statements. Some spaces become line breaks, to test the line numbers in
 * errors.
 */
export function generateBlock(seed: number): string {
  const generator = new Generator(seed);
  const block = generator.expand(PROGRAM, '<statement>; <block>', 4 + generator.below(3));
  return block.replace(/ (?!\()/g, () => (generator.below(6) === 0 ? '\n' : ' '));
}

export function generateProgram(seed: number): string {
  const table = 'local t = {10, 20, x = 5, get = function(self, k) return self[k] end}';
  const body = `local a, b, c, d = 1, 2, 3, 4 ${table} ${generateBlock(seed)}`;
  return `${PRELUDE}${PROGRAM_START}emit(pcall(function(...) ${body} end, 8, nil, 9)) return out`;
}

export function generateLibraryCalls(seed: number, count: number): string {
  const generator = new Generator(seed);
  const calls = Array.from({ length: count }, () => {
    return `try(function() return ${generator.expand(LIBRARY_CALLS, '<call>', 6)} end)`;
  });
  return `${PRELUDE}\n${calls.join('\n')} return out`;
}
