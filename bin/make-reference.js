#!/usr/bin/env node
/**
 * Writes docs/reference/REFERENCE.md from the sources: settings of the daemons, environment variables, error codes.
 * It is checked in, because it is read where nothing is built; a test runs this with --check, which only
 * compares, and fails when the page is out of date.
 *
 *   node bin/make-reference.js [--check]      (needs no build)
 */
import { code, prose, table, writePage } from './reference/markdown.js';
import { declared, docOf, filesIn, propertiesOf, treeOf, typeText, valueOf } from './reference/sources.js';

const VARIABLES_FILE = 'src/cli/inputs/variables.ts';

const BYTES = { GiB: 1024 ** 3, MiB: 1024 ** 2, KiB: 1024 };
const MILLISECONDS = { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 };

/** " (64 MiB)" for 67108864 bytes, " (10 min)" for 600000 ms; '' where the number says it as well. */
function readable(name, value) {
  const units = /bytes/i.test(name) ? BYTES : /Ms$/.test(name) ? MILLISECONDS : {};
  const fitting = Object.entries(units).find(([, size]) => value >= size && value % size === 0);
  return fitting ? ` (${value / fitting[1]} ${fitting[0]})` : '';
}

function row(name, type, defaultText, declaration) {
  if (docOf(declaration) === '')
    throw new Error(`${declaration.getSourceFile().fileName}: ${name} has no doc comment`);
  return [code(name), code(type), defaultText, prose(docOf(declaration))];
}

const calls = (node, name) => node?.expression?.text === name;
const initializerOf = (name) => declared(name.text, name.getSourceFile())?.initializer;

/** The type of the values that a rule accepts (src/base/rules.ts). */
function ruleType(rule) {
  if (rule.typeArguments) return typeText(rule.typeArguments[0]);
  if (calls(rule, 'orNull')) return `${ruleType(rule.arguments[0])} | null`;
  if (calls(rule, 'oneOf'))
    return valueOf(rule.arguments[0])
      .map((word) => `'${word}'`)
      .join(' | ');
  const { type, initializer } = declared((rule.expression ?? rule).text, rule.getSourceFile());
  return type ? typeText(type.typeArguments[0]) : ruleType(initializer);
}

/** Rows for a schema (src/base/daemon/settings.ts); those of a group have its name before theirs. */
function settingRows(schema, group = '') {
  return schema.properties.flatMap((property) => {
    const [name, entry] = [group + property.name.text, property.initializer];
    if (entry.properties) return settingRows(entry, `${name}.`);
    if (!calls(entry, 'setting')) return [row(name, ruleType(entry), '**required**', property)];
    const [rule, byDefault] = entry.arguments;
    const named = byDefault.escapedText && initializerOf(byDefault);
    if (calls(named, 'defaultsOf')) return settingRows(initializerOf(named.arguments[0]), `${name}.`);
    const options = byDefault.properties && rule.typeArguments ? propertiesOf(rule.typeArguments[0]) : [];
    if (options.length > 0)
      return options
        .filter(isForFiles)
        .map((it) => row(`${name}.${it.name.text}`, typeText(it.type), '', it));
    const value = valueOf(byDefault);
    const shown =
      value === undefined ? '' : code(JSON.stringify(value)) + readable(property.name.text, value);
    return [row(name, ruleType(rule).replace(' | undefined', ''), shown, property)];
  });
}

/** Objects with methods, and functions, are for programs and not for a file. */
function isForFiles(option) {
  if (option.getFullText().includes('@internal')) return false;
  return (
    !propertiesOf(option.type).some((member) => member.parameters) && !typeText(option.type).includes('=>')
  );
}

function settings(file) {
  return table(
    ['Name', 'Type', 'Default', 'What it is'],
    settingRows(declared('SETTINGS', treeOf(file)).initializer),
  );
}

/** Throws when the table of variables is not that of the sources. */
function environment() {
  const variables = valueOf(declared('VARIABLES', treeOf(VARIABLES_FILE)).initializer);
  const text = filesIn(['bench', 'commands', 'lab', 'src'], /\.(?:tsx?|js|c|h)$/)
    .flatMap(([file, content]) => (file === VARIABLES_FILE ? [] : content))
    .join('\n');
  const read = new Set([...text.matchAll(/(?:['"]|\benv\.)([A-Z][A-Z0-9_]+)\b/g)].map((match) => match[1]));
  const listed = variables.flatMap(({ names }) => names);
  const missing = [...read].filter((name) => /^(AURORA|POSTGRES)_/.test(name) && !listed.includes(name));
  const gone = listed.filter((name) => !read.has(name));
  if (missing.length > 0) throw new Error(`add to ${VARIABLES_FILE}: ${missing.join(', ')}`);
  if (gone.length > 0) throw new Error(`nothing reads these of ${VARIABLES_FILE}: ${gone.join(', ')}`);
  return table(
    ['Name', 'What it is for'],
    variables.map(({ names, about }) => [names.map(code).join(', '), about]),
  );
}

function gatewayMetrics() {
  const metrics = valueOf(declared('GATEWAY_METRICS', treeOf('src/gateway/metrics.ts')).initializer);
  const rows = Object.entries(metrics).map(([name, { help, labelNames = [] }]) => [
    code(`aurora_gateway_${name}`),
    labelNames.map(code).join(', '),
    prose(help),
  ]);
  return table(['Name', 'Labels', 'What it is'], rows);
}

function errors() {
  const { initializer } = declared('ERROR_CODES', treeOf('src/base/error-codes.ts'));
  const kinds = initializer.properties.map((kind) => {
    const rows = Object.entries(valueOf(kind.initializer)).map(([name, text]) => [code(name), prose(text)]);
    return `### Kind ${code(kind.name.text)}\n\n${prose(docOf(kind))}\n\n${table(['Code', 'Meaning'], rows)}`;
  });
  return kinds.join('\n\n');
}

function page() {
  return `# Reference

This page is generated from the sources by \`node bin/make-reference.js\`; edit those. What the commands print with \`--json\` is on a page of its own: [JSON](JSON.md).
Commands and their flags are in \`aurora COMMAND --help\` and \`man aurora-COMMAND\`.

- [Settings of the storage daemon](#settings-of-the-storage-daemon)
- [Settings of the compute daemon](#settings-of-the-compute-daemon)
- [Environment variables](#environment-variables)
- [Metrics of the gateway](#metrics-of-the-gateway)
- [Error codes](#error-codes)

## Settings of the storage daemon

Each daemon is started with a JSON file of settings, which the commands write. To change some of them, name them in an environment variable when the daemons are started; a dot in a name below stands for an object in an object:

\`\`\`sh
AURORA_STORAGE_SETTINGS='{"retention": {"timeMs": 3600000}}' aurora start
\`\`\`

Names that end in \`Ms\` are milliseconds.

${settings('src/storage/config.ts')}

## Settings of the compute daemon

As above, with \`AURORA_COMPUTE_SETTINGS\`. PostgreSQL's own settings are changed with \`aurora config set\`.

${settings('src/compute/config.ts')}

## Environment variables

${environment()}

## Metrics of the gateway

They are at \`/metrics\` on its \`--http-port\`, with the [expiry times of its certificates](../operate/OPERATIONS.md#tls-and-the-secret). The label \`purpose\` is \`write\` or \`read\`.

${gatewayMetrics()}

## Error codes

Codes are stable: with \`--json\` a failure has its code in \`error.code\`, and the daemons' logs have it in \`code\`. The message names the object, and the hint says what to do.

${errors()}
`;
}

writePage('docs/reference/REFERENCE.md', 'bin/make-reference.js', page());
