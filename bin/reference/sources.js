/**
 * Reads the TypeScript sources as trees, without a build: where a name is
 * declared, what a constant is, and how a type looks in JSON.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import ts from '@typescript/typescript6';

export const ROOT = path.resolve(path.dirname(fileURLToPath(import.meta.url)), '../..');

const texts = new Map();
const trees = new Map();

function textOf(file) {
  if (!texts.has(file)) texts.set(file, readFileSync(path.join(ROOT, file), 'utf8'));
  return texts.get(file);
}

export function treeOf(file) {
  if (!trees.has(file))
    trees.set(file, ts.createSourceFile(file, textOf(file), ts.ScriptTarget.Latest, true));
  return trees.get(file);
}

/** [path, text] of all files in these directories whose names end so, sorted. */
export function filesIn(directories, ending) {
  const found = directories.flatMap((directory) =>
    readdirSync(path.join(ROOT, directory), { recursive: true }).map((name) =>
      path.posix.join(directory, name),
    ),
  );
  return found
    .filter((file) => ending.test(file))
    .sort()
    .map((file) => [file, textOf(file)]);
}

/** The declaration of a name that is known at the top of a file, there or where it is imported from. */
export function declared(name, tree) {
  for (const statement of tree.statements) {
    if (statement.name?.text === name) return statement;
    const variables = statement.declarationList?.declarations ?? [];
    const variable = variables.find((one) => one.name.text === name);
    if (variable) return variable;
    const imported = statement.importClause?.namedBindings?.elements?.find((one) => one.name.text === name);
    const from = imported && sourceOf(statement.moduleSpecifier.text, tree.fileName);
    if (from) return declared((imported.propertyName ?? imported.name).text, treeOf(from));
  }
  return undefined;
}

/** The file that an import names; undefined for a package's. */
function sourceOf(specifier, importer) {
  if (!specifier.startsWith('.')) return undefined;
  const file = path.posix.join(path.posix.dirname(importer), specifier).replace(/\.js$/, '');
  return [`${file}.ts`, `${file}.tsx`].find((one) => existsSync(path.join(ROOT, one)));
}

/** Evaluates a constant expression: numbers and their products, text, lists, objects, other constants. */
export function valueOf(node) {
  if (node.kind === ts.SyntaxKind.TrueKeyword) return true;
  if (node.kind === ts.SyntaxKind.FalseKeyword) return false;
  if (node.kind === ts.SyntaxKind.NullKeyword) return null;
  if (ts.isNumericLiteral(node)) return Number(node.text);
  if (ts.isStringLiteral(node)) return node.text;
  if (ts.isArrayLiteralExpression(node)) return node.elements.map(valueOf);
  if (ts.isObjectLiteralExpression(node)) return Object.assign({}, ...node.properties.map(propertyValue));
  if (ts.isAsExpression(node) || ts.isSatisfiesExpression(node)) return valueOf(node.expression);
  if (ts.isPropertyAccessExpression(node)) return valueOf(node.expression)[node.name.text];
  if (node.text === 'undefined') return undefined;
  if (ts.isIdentifier(node)) return valueOf(declared(node.text, node.getSourceFile()).initializer);
  if (ts.isBinaryExpression(node) && node.operatorToken.kind === ts.SyntaxKind.AsteriskToken)
    return valueOf(node.left) * valueOf(node.right);
  throw new Error(
    `${node.getSourceFile().fileName}: not a constant that bin/reference/sources.js knows: ${node.getText()}`,
  );
}

function propertyValue(property) {
  if (ts.isSpreadAssignment(property)) return valueOf(property.expression);
  return { [property.name.text]: valueOf(property.initializer) };
}

/** Properties of an object type, those that it inherits first; none for any other type. */
export function propertiesOf(type) {
  if (ts.isTypeLiteralNode(type)) return type.members;
  if (ts.isInterfaceDeclaration(type)) {
    const parents = (type.heritageClauses ?? []).flatMap((clause) => clause.types);
    const inherited = parents.flatMap((one) =>
      propertiesOf(declared(one.expression.text, type.getSourceFile())),
    );
    return [...inherited, ...type.members];
  }
  const named = ts.isTypeReferenceNode(type) && declared(type.typeName.text, type.getSourceFile());
  return named ? propertiesOf(named.type ?? named) : [];
}

/** A type as its values look in JSON, with the names of types replaced by what they stand for. */
export function typeText(type) {
  if (ts.isUnionTypeNode(type)) return type.types.map(typeText).join(' | ');
  if (ts.isArrayTypeNode(type)) return `${typeText(type.elementType)}[]`;
  if (ts.isTypeOperatorNode(type)) return typeText(type.type);
  if (ts.isIndexedAccessTypeNode(type)) return choices(type);
  const properties = propertiesOf(type);
  if (properties.length > 0)
    return `{ ${properties.map((one) => `${one.name.text}: ${typeText(one.type)}`).join(', ')} }`;
  return ts.isTypeReferenceNode(type) ? referenceText(type) : type.getText();
}

function referenceText(type) {
  const name = type.typeName.text;
  if (name === 'Readonly') return typeText(type.typeArguments[0]);
  if (name === 'Record')
    return `{ [${typeText(type.typeArguments[0])}]: ${typeText(type.typeArguments[1])} }`;
  return typeText(declared(name, type.getSourceFile()).type);
}

/** (typeof LIST)[number]: one of the list. */
function choices(type) {
  const list = type.objectType.type.exprName.text;
  const values = valueOf(declared(list, type.getSourceFile()).initializer);
  return values.map((value) => `'${value}'`).join(' | ');
}

/** The doc comment of a declaration, in one line. */
export function docOf(node) {
  const comment = node.jsDoc?.at(-1)?.comment;
  return (ts.getTextOfJSDocComment(comment) ?? '').replace(/\s+/g, ' ');
}
