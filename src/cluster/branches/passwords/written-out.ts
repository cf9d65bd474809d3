/**
 * Finds the passwords of connection strings that are written out in code or settings, such as those for dblink. Each is
 * overwritten with as many letters, so that the quoting around it, and the length of a stored constant, stay valid.
 */

/** libpq's keywords for secrets. */
export const SECRET_KEYWORD =
  '(?:password|sslpassword|oauth_client_secret|scram_client_key|scram_server_key)';
const OTHER_KEYWORD = /\b(?:host|hostaddr|port|dbname|user|service) *=/;
const SECRET_PAIR = new RegExp(`^${SECRET_KEYWORD}\\b`);

/** Separates the strings of a list. */
const SEPARATOR = String.raw`\0\x01`;
const DOLLAR_QUOTE = String.raw`\$\w*\$`;
/** In quotes at any level of quoting. A quote before an operator or a comma ends the literal instead. */
const QUOTED = String.raw`''[^']+''|\\'[^']+\\'|'(?![\s|,:;)'])(?:\\.|[^'\\\n${SEPARATOR}])+'`;
const BARE = String.raw`(?:(?!${DOLLAR_QUOTE})(?:\\[^'"]|[^\s'"\\${SEPARATOR}]))`;
/** A blank after "=" is only taken for one if there is one before it too, since "host=" may end a literal. */
const PAIR = String.raw`(\w+(?: += *|=))(${QUOTED}|${BARE}*)`;
const PAIRS = new RegExp(String.raw`(?<![\w.])${PAIR}(?:\s+${PAIR})*`, 'g');
const PLACEHOLDER = /^(?:%(?:\d+\$)?[sLI]|\$\d+|\{\w*\})$/;
const BEGINS_LITERAL = new RegExp(String.raw`['"$=${SEPARATOR}]\s*$`);
const ENDS_LITERAL = new RegExp(String.raw`^\s*(?:$|['"$${SEPARATOR}])`);
const IN_URI = new RegExp(
  String.raw`(postgres(?:ql)?://[^:/@\s']*:)([^/@\s']+)(?=@)|(?<=postgres(?:ql)?://[^\s']*)([?&]${SECRET_KEYWORD}=)((?:(?!&)${BARE})+)`,
  'g',
);
/** How far around some pairs the quotes of their literal are looked for. */
const MARGIN = 80;

const hide = (value: string): string => (PLACEHOLDER.test(value) ? value : 'x'.repeat(value.length));

/**
 * Assignments to a column "password" stay, because SQL has a comma or AND between them, and no quotes around them. So
 * pairs count if they have another keyword of libpq, or fill a literal in a text that has such a keyword.
 */
export function hidePasswords(text: string): string {
  const mayConnect = OTHER_KEYWORD.test(text) || text.includes('dblink');
  const hidden = text.replace(PAIRS, (pairs: string, ...rest: unknown[]) => {
    const at = rest.at(-2) as number;
    const end = at + pairs.length;
    const fillsLiteral =
      BEGINS_LITERAL.test(text.slice(Math.max(0, at - MARGIN), at)) &&
      ENDS_LITERAL.test(text.slice(end, end + MARGIN));
    const isList = OTHER_KEYWORD.test(pairs) && !pairs.includes('\n');
    if (/[,;]\s/.test(pairs) || !(isList || (fillsLiteral && mayConnect))) return pairs;
    return pairs.replace(new RegExp(PAIR, 'g'), (pair, key: string, value: string) =>
      SECRET_PAIR.test(key) ? key + hide(value) : pair,
    );
  });
  return hidden.replace(IN_URI, (_, user?: string, password?: string, key?: string, value?: string) =>
    user === undefined ? key! + hide(value!) : user + hide(password!),
  );
}

/** The same for the text of a pg_node_tree, which lists the bytes of each constant as numbers. */
export function hideInNodeTree(tree: string): string {
  const constant = /(?<=:constvalue \d+ \[ )[-\d ]+(?= \])/g;
  const lists = [...tree.matchAll(constant)].map(([list]) => list.split(' ').map(Number));
  const text = lists.map((list) => Buffer.from(list).toString('latin1')).join('\0');
  const hidden = hidePasswords(text);
  let at = 0;
  return tree.replace(constant, (list) => {
    const bytes = list
      .split(' ')
      .map((byte, i) => (hidden[at + i] === text[at + i] ? byte : hidden.charCodeAt(at + i)));
    at += bytes.length + 1;
    return bytes.join(' ');
  });
}
