/**
 * Hides what differs between the failures of one cause: ids, URLs, hosts, paths, secrets, and the values that a message quotes.
 * Too few masks split a group, which is a nuisance. Too many merge groups, and an operator deletes the wrong jobs. So a mask needs
 * evidence, such as the word "value" in front of a quote. The names of fields, constraints and error codes stay, even with a digit.
 *
 * **Saved filters depend on every detail of this file**, so a better rule needs a form of its own: see `error-names.ts`.
 */

/** An operator must be able to type a name, so control characters become spaces. */
export const oneLine = (text: string): string => text.replace(/[\s\p{Cc}\p{Bidi_Control}]+/gu, " ");

export const masked = (line: string): string => {
  // While the later masks work, a character for private use stands in for each part that must stay.
  const kept: string[] = [];
  const standIn = (part: string): string => String.fromCharCode(FIRST_STAND_IN + kept.push(part) - 1);
  const withoutValues = applied(VALUES, oneLine(line.replace(STAND_IN, " ")).trim());
  const guarded = KEPT.reduce((text, pattern) => text.replace(pattern, standIn), withoutValues);
  return applied(PLACES, guarded)
    .replace(RANDOM_RUN, (run) => (isRandom(run) ? "…" : run))
    .replace(WORD, withoutId)
    .replace(/…(?:(?:, ?|[:/ ])…)+/g, "…")
    .replace(STAND_IN, (one) => kept[one.charCodeAt(0) - FIRST_STAND_IN] ?? "");
};

const FIRST_STAND_IN = 0xe000;
const STAND_IN = /[\ue000-\uf8ff]/g;

type Mask = readonly [pattern: RegExp, replacement: string];

const applied = (masks: readonly Mask[], line: string): string =>
  masks.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), line);

const pattern = (flags: string, ...parts: readonly string[]): RegExp => new RegExp(parts.join(""), `g${flags}`);
const { raw } = String;

/** Databases don't escape a quote inside a value, so a value ends only at a quote in front of a space or punctuation. */
const QUOTED = raw`(?!.(?:undefined|null|NaN)?["'\x60](?:$|[ ,.)]))(?<quote>\\?["'\x60]).*?(?:\k<quote>(?=$|[ ,.:;)\]}\x60])|$)`;
const SECRET = raw`[\w-]{0,30}(?:password|passwd|secret|token|key|authorization|cookie|credentials?|signature)`;

const VALUES: readonly Mask[] = [
  [/\b[a-z][a-z\d+]{1,15}:\/\/(?:[^\s"<>`]*[^\s"'<>`.,:;)\]\\])?|(?<=parse URL from ).+/gi, "<url>"],
  [/\barn:aws[\w-]*:[^\s"',]*[^\s"',.]/g, "<arn>"],
  [/(?<![\p{L}\d_.+-])[\p{L}\d_.+-]+(?:'\p{L}[\p{L}\d_.+-]*)?@[\p{L}\d_-]+(?:\.[\p{L}\d_-]+)*/gu, "…"],
  // Secrets
  [
    /(?<=\b(?:Bearer|Basic) )(?!auth|cred)[\w.~+/=-]{8,}|\b(?:[spr]k[_-](?:live|test|proj|ant)|xox[a-z]|gh[ops])[_-][\w*-]+/g,
    "…",
  ],
  [
    pattern("i", raw`(\b${SECRET}=|--${SECRET} |\bAPI key(?: provided)?: (?=\S{10}))(?:"[^"]*"|'[^']*'|[^\s&,;"')]+)`),
    "$1…",
  ],
  [
    /((?:password|passwd|secret|token|api.?key|authorization|cookie|signature)\\?["']?: ?\\?["'])[^\s"'\\]{4,}(?=\\?["'])/gi,
    "$1…",
  ],
  [/(?<=\w)\?[\w.%[\]-]+=[^\s"']*/g, "?…"],
  // What databases quote
  [/(?<=Duplicate entry )'.*'(?= for key )/g, "<value>"],
  [/(?<=\)=|Failing row contains |duplicate key value is )\(.*(?:\)(?= already | is | conflicts |\.)|$)/g, "<value>"],
  [/( dup key: \{ ?[\w.]*:).*/g, "$1 <value> }"],
  [/(?<=syntax to use near '[^'"]{0,80})['"].+/g, "<value>"],
  [
    /(?<=args beginning with: |cert's altnames: |"variables":|No document found for query ).+?(?= on model |$)/g,
    "<value>",
  ],
  [
    pattern("", raw`(?<=(?:for (?:type|enum) [\w ."]{1,40}|out of range|literal|in tsquery): |\btime zone )`, QUOTED),
    "<value>",
  ],
  [/(?<== )'[^']*'(?=.* - [A-Z])/g, "<value>"],
  // What validators and parsers quote
  [/(?<=but received ).+(?= of type \w)|(?<=\[DecimalError\] Invalid argument: ).+/g, "<value>"],
  [
    pattern("i", raw`(?<=(?:\b(?:value(?: is| was)?|received(?: type \w+)?):? \(?|\(was |\bPath \S+ \())`, QUOTED),
    "<value>",
  ],
  [pattern("i", raw`(?<=\b(?:customer|tenant|account|recipient|id)["']?(?:[:=] ?| )(?=.\S+["']))`, QUOTED), "<value>"],
  [/`[^`]*`(?= is not a valid enum value)|".*"(?= is an invalid header value)/g, "<value>"],
  [/(?<=Unexpected token '.{1,2}', ).+/g, "<value> is not valid JSON"],
  [/(?<=(?:Unexpected token|Invalid character|got|char) )(["'])[\p{L}\d]\1/gu, "<value>"],
  [
    /(?<=Cannot convert )(?!undefined|null).+(?= to a BigInt)|(?<=Invalid (?:time zone specified|currency code ?|language tag): ).+/g,
    "<value>",
  ],
  [
    /\b(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? (?:\d\d? )?)?(?:Jan|Feb|Mar|Apr|May|Ju[nl]|Aug|Sep|Oct|Nov|Dec) (?=\d)/g,
    "",
  ],
];

/** The words in front of the status of HTTP or SMTP. Elsewhere, three digits may be an id. */
const BEFORE_STATUS = raw`^(?:[\w$.]+: )?|(?:\b(?:fail(?:ed|ure)|error|response|responded|answered|returned|replied|rejected|got|received|login)(?: with)?(?: an?)?|<url>)[\s:=("'[-]{1,4}`;

const KEPT: readonly RegExp[] = [
  /(?<=\b(?:constraint|column|relation|table|index|for key|reading|setting|property|argument|field|fields|module|package):? \(?)\\?["'`](?!\d)[\w$@./-]+\\?["'`]/gi,
  /(?<=\b(?:column|index:|constraint failed:) )[a-z_][\w.]*|(?<=varying|char|character|numeric|decimal)\(\d+(?:,\d+)?\)/g,
  /(?<![\w.$])[a-z_$][\w$.]*(?= is not (?:a function|a constructor|defined|iterable))/gi,
  /(?<=(?:status|code|status_?code|HTTP(?:\/[\d.]+)?|SMTP)["']?[:=]? ?["'(]?)\d{3}(?![\w.-]\w|\w)(?:[ -][45]\.\d\.\d+)?/gi,
  pattern(
    "i",
    raw`(?=[345]\d\d)(?<=${BEFORE_STATUS})\d{3}(?:[ -][45]\.\d\.\d+|(?![.,-]\w|\w| ?(?:ms|bytes|rows|items)\b))`,
  ),
  /(?<=\b(?:(?:exit|error|with|close) (?:code|status):?|exited with|errno:?|sqlstate:?|code["']?[:=]|no:) ?["'`[]?)-?[\dA-Z]{1,5}\b(?!-)/gi,
  /\b(?:(?:ORA|PLS|NJS)-\d{3,5}|E11000|P[1-6]0\d\d|PGRST\d{3}|AADSTS\d+|ERR_[A-Z\d_]+)\b/g,
  /(?<![\w./-])(?:utf-?(?:8|16)|sha-?(?:1|256|512)|md5|base64|u?int(?:[248]|16|32|64)|float(?:[48]|32|64)|ipv[46]|oauth2|http2|s3|ec2|x509|[hre]s(?:256|384|512))(?![\w-]|\.\w)/gi,
  // These ports tell a database that is down from a cache or a mail server that is.
  /(?<=[\w\]]:)(?<=E[A-Z]{4,} \S+)(?:25|465|587|1433|3306|5432|5672|6379|9092|9200|11211|27017)\b/g,
];

/** Only those that are unlikely to be the name of a field, as `zip` and `json` are. */
const FILE_TYPE = raw`\.(?:pdf|png|jpe?g|gif|webp|tiff?|heic|avif|svg|csv|xlsx?|docx?|txt|mp[34]|mov|wav|tmp|gz)\b`;
const FOLDER = raw`(?:\.{1,2}/|~/|[A-Z]:\\|/(?:tmp|var|home|usr|srv|mnt|opt|app|etc|private|Users)/)`;
const IN_PATH = raw`[^\s:,;"\x60()<>]`;
const END_OF_PATH = raw`(?<![.'])`;
/** A name with spaces goes on up to its extension, unless a word of the sentence comes first. */
const REST_OF_NAME = raw`(?:(?<!\.\w{2,4})(?: (?!(?:is|was|has|to|not|in|for|and|or|of|as|at|from|with|\w+ed) )${IN_PATH}+){1,4}?(?<=\.[a-z]\w{1,3}))?`;
const START = raw`(?<=^|[\s(=["'\x60])`;
/** A validator names a field as `body/address/city`. */
const NO_FIELD = raw`(?!\S* (?:must|should|is required))`;

const PLACES: readonly Mask[] = [
  [/(?<=\bE[A-Z]{2,12}: [a-z -]{1,40}, [a-z]{2,10} )'.*/g, "<path>"],
  [pattern("", raw`${START}(["'\x60])(?:${FOLDER}.*?|[^"'\x60]{1,200}${FILE_TYPE})\1(?=$|[\s,.:;)])`), "<path>"],
  [pattern("", START, FOLDER, `${IN_PATH}*`, END_OF_PATH, REST_OF_NAME), "<path>"],
  [
    pattern("", raw`(?<=\b(?:GET|HEAD|POST|PUT|PATCH|DELETE|url|URL|route|to|from):? ?)/${IN_PATH}+`, END_OF_PATH),
    "<path>",
  ],
  [
    pattern(
      "",
      START,
      NO_FIELD,
      raw`(?:[\w.-]+/[\w.-]+/|/(?=\S+\.[a-z])|/[\w.-]+/[\w.-]+/(?!\S*: ))${IN_PATH}+`,
      END_OF_PATH,
      REST_OF_NAME,
    ),
    "<path>",
  ],
  [pattern("iu", START, NO_FIELD, raw`[\p{L}\d_./-]+`, FILE_TYPE), "<path>"],
  [/(?<=\b(?:ENOTFOUND|EAI_AGAIN|ENODATA|ESERVFAIL|(?:connect|query\w+) E[A-Z]+) )(?![\d.]+:)[\w.:-]*[\w]/g, "<host>"],
  [/(?<![\w.-])(?:\d{1,3}(?:\.\d{1,3}){3}|localhost)(?::\d+)?(?![\w-]|\.\w)/g, "<host>"],
  [
    pattern(
      "",
      raw`(?<![\w.@+-])(?!this\.)(?:[a-z\d-]+\.)+`,
      raw`(?:com|net|org|io|internal|local|example|test|invalid|(?<=\.[a-z\d-]+\.)(?:app|dev|cloud|ai|co|eu|us|uk|de|fr|nl|ch|es|it|ca|au|jp|br))`,
      raw`(?::\d+)?(?![\w@-]|\.\w| must | is required)`,
    ),
    "<host>",
  ],
];

const RANDOM_RUN = /[\w+/-]{16,}={0,2}/g;

/** A token or an id may have no digit, but it has more capitals than any name in camel case. */
const isRandom = (run: string): boolean => {
  const [upper, lower] = [run.replace(/[^A-Z]/g, "").length, run.replace(/[^a-z]/g, "").length];
  const changes = run.match(/[a-z][A-Z]/g)?.length ?? 0;
  return changes >= 3 && upper * 2 >= lower && !/(?:Error|Exception)$/.test(run);
};

/** Dots and dashes inside a word belong to it, as in a UUID. */
const WORD = /\w+(?:[.+-]+\w+)*/g;
/** Such as `items.3.price`, or `address.line1`. */
const FIELD_PATH = /^[a-z_]+(?:\.(?:\d+|[a-z_]+\d?))+$/i;

const withoutId = (word: string): string => {
  if (!/\d/.test(word) || /(?:Error|Exception)$/.test(word)) return word;
  return FIELD_PATH.test(word) ? word.replace(/(?<=\.)\d+/g, "…") : "…";
};
