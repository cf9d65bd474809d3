/**
 * Finds the errors that the sources make: each `new DbError(code, message, { hint })`, and each call of a
 * function that makes one of its own parameters, such as redoError(code, message).
 */
import ts from '@typescript/typescript6';
import { declared, filesIn, treeOf } from './sources.js';

/** Stands for what is known only when the error happens. */
const UNKNOWN = '…';
const CODE = /^[A-Z][A-Z0-9_]+$/;

/** { code, message, hint } of each, in the order of files; hint is '' where there is none. */
export function errorsMade() {
  const makers = new Map();
  for (const node of nodesOf(/new DbError\(/, isNewError)) {
    const maker = makerOf(node);
    if (maker) makers.set(maker, node);
  }
  const names = new Set([...makers.keys()].map((maker) => maker.name.text));
  const isCall = (node) => ts.isCallExpression(node) && names.has(node.expression.text);
  const files = new RegExp(`\\b(?:DbError|${[...names].join('|')})\\(`);
  return nodesOf(files, (node) => isNewError(node) || isCall(node)).flatMap((node) => errorsOf(node, makers));
}

/** Finds the nodes that `wanted` accepts, in all files that contain `text`. */
function nodesOf(text, wanted) {
  const found = [];
  const visit = (node) => {
    if (wanted(node)) found.push(node);
    ts.forEachChild(node, visit);
  };
  for (const [file, content] of filesIn(['commands', 'lab', 'src'], /\.tsx?$/))
    if (text.test(content)) visit(treeOf(file));
  return found;
}

function isNewError(node) {
  return ts.isNewExpression(node) && node.expression.text === 'DbError';
}

/** The function around it, when code, message or hint is a parameter of that: its calls say more. */
function makerOf(node) {
  const maker = ts.findAncestor(node, ts.isFunctionLike);
  if (!maker || !ts.isFunctionDeclaration(maker)) return undefined;
  const parameters = new Set(maker.parameters.map((one) => one.name.text).filter(Boolean));
  return partsOf(node).some((part) => part && parameters.has(part.text)) ? maker : undefined;
}

/** The expressions for code, message and hint. */
function partsOf(node) {
  const [code, message, options] = node.arguments;
  const hint = options?.properties?.find((property) => property.name?.text === 'hint');
  return [code, message, hint && (hint.initializer ?? hint.name)];
}

function errorsOf(node, makers) {
  if (isNewError(node)) return makerOf(node) ? [] : described(node, new Map());
  const maker = declared(node.expression.text, node.getSourceFile());
  if (!makers.has(maker)) return []; // another function of that name
  const given = maker.parameters.map((one, i) => [one.name.text, readings(node.arguments[i], new Map())]);
  return described(makers.get(maker), new Map(given));
}

function described(node, given) {
  const [code, message, hint] = partsOf(node).map((part) => readings(part, given));
  return code
    .filter((one) => CODE.test(one))
    .map((one) => ({ code: one, message: phrase(message) || UNKNOWN, hint: phrase(hint) }));
}

/** All readings that say something, as one text; '' when none does. */
function phrase(all) {
  return [...new Set(all)].filter((one) => /\w/.test(one)).join(' / ');
}

/**
 * Every way in which an expression can read. `given` has the readings
 * of the parameters of the function that it is in, by name.
 */
function readings(node, given) {
  if (node === undefined) return [];
  if (ts.isStringLiteralLike(node) || ts.isNumericLiteral(node)) return [node.text];
  if (ts.isParenthesizedExpression(node)) return readings(node.expression, given);
  if (ts.isTemplateExpression(node)) return [templateText(node, given)];
  if (ts.isConditionalExpression(node))
    return [...readings(node.whenTrue, given), ...readings(node.whenFalse, given)];
  if (ts.isBinaryExpression(node)) return binaryReadings(node, given);
  if (!ts.isIdentifier(node)) return [UNKNOWN];
  const constant = constantOf(node);
  return given.get(node.text) ?? (constant ? readings(constant, given) : [UNKNOWN]);
}

function templateText({ head, templateSpans }, given) {
  const spans = templateSpans.map(({ expression, literal }) => {
    const known = ts.isIdentifier(expression) ? readings(expression, given) : [];
    return (known.length === 1 ? known[0] : UNKNOWN) + literal.text;
  });
  return head.text + spans.join('');
}

function binaryReadings({ left, operatorToken, right }, given) {
  const [first, second] = [readings(left, given), readings(right, given)];
  if (operatorToken.kind !== ts.SyntaxKind.PlusToken) return [...first, ...second];
  return [(phrase(first) || UNKNOWN) + (phrase(second) || UNKNOWN)];
}

/** The expression that a name stands for, where that is a constant; looked for from the inside out. */
function constantOf(node) {
  for (let scope = node.parent; scope && !ts.isSourceFile(scope); scope = scope.parent) {
    if (scope.parameters?.some((one) => one.name.text === node.text)) return undefined;
    const constants = (scope.statements ?? []).flatMap((one) => one.declarationList?.declarations ?? []);
    const found = constants.find((one) => one.name.text === node.text);
    if (found) return isConstant(found) ? found.initializer : undefined;
  }
  const found = declared(node.text, node.getSourceFile());
  return found && isConstant(found) ? found.initializer : undefined;
}

function isConstant(declaration) {
  return (declaration.parent.flags & ts.NodeFlags.Const) !== 0;
}
