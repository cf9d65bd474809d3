/** The graph of the sources' own imports, as TypeScript reads them, those of types included. */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import ts from '@typescript/typescript6';

/**
 * Files below these directories of the project, and for each the files that it imports; paths as
 * "src/engine/lsn.ts".
 */
export function importsOf(root: string, directories: readonly string[]): Map<string, string[]> {
  const files = directories.flatMap((directory) =>
    readdirSync(path.join(root, directory), { recursive: true, encoding: 'utf8' })
      .filter((name) => /\.tsx?$/.test(name))
      .map((name) => path.posix.join(directory, ...name.split(path.sep))),
  );
  const known = new Set(files);
  return new Map(
    files.map((file) => {
      const { importedFiles } = ts.preProcessFile(readFileSync(path.join(root, file), 'utf8'), true, true);
      const imported = importedFiles
        .filter(({ fileName }) => fileName.startsWith('.'))
        .map(({ fileName }) => path.posix.join(path.posix.dirname(file), fileName).replace(/\.js$/, ''))
        .map((name) => [`${name}.ts`, `${name}.tsx`].find((candidate) => known.has(candidate)))
        .filter((name) => name !== undefined && name !== file);
      return [file, [...new Set(imported as string[])]];
    }),
  );
}

/**
 * Lists the values that a file imports by name, statically or with import(). The name is "*" where the file
 * takes a whole module.
 */
export function valueImportsOf(file: string): { from: string; name: string }[] {
  const found: { from: string; name: string }[] = [];
  const add = (from: ts.Node | undefined, names: readonly string[]): void => {
    if (from && ts.isStringLiteral(from)) found.push(...names.map((name) => ({ from: from.text, name })));
  };
  const visit = (node: ts.Node): void => {
    if (ts.isImportDeclaration(node) && !node.importClause?.isTypeOnly) {
      const bindings = node.importClause?.namedBindings;
      const named = bindings && ts.isNamedImports(bindings) ? bindings.elements : null;
      add(node.moduleSpecifier, named?.filter((one) => !one.isTypeOnly).map(importedName) ?? ['*']);
    } else if (ts.isCallExpression(node) && node.expression.kind === ts.SyntaxKind.ImportKeyword)
      add(node.arguments[0], namesTakenFrom(node));
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile(file, readFileSync(file, 'utf8'), ts.ScriptTarget.Latest, true));
  return found;
}

function importedName({ propertyName, name }: ts.ImportSpecifier | ts.BindingElement): string {
  return (propertyName ?? name).getText();
}

/** Understands `(await import(...)).name` and `const { name } = await import(...)`. */
function namesTakenFrom(call: ts.CallExpression): string[] {
  let user = call.parent;
  while (ts.isAwaitExpression(user) || ts.isParenthesizedExpression(user)) user = user.parent;
  if (ts.isPropertyAccessExpression(user)) return [user.name.text];
  if (ts.isVariableDeclaration(user) && ts.isObjectBindingPattern(user.name))
    return user.name.elements.map(importedName);
  return ['*'];
}

/** Returns one cycle for each import that closes one: "a -> b -> a". */
export function circles(imports: ReadonlyMap<string, Iterable<string>>): string[] {
  const found: string[] = [];
  const done = new Set<string>();
  const trail: string[] = [];
  const visit = (file: string): void => {
    const at = trail.indexOf(file);
    if (at >= 0) found.push([...trail.slice(at), file].join(' -> '));
    if (at >= 0 || done.has(file)) return;
    trail.push(file);
    for (const next of imports.get(file) ?? []) visit(next);
    trail.pop();
    done.add(file);
  };
  for (const file of imports.keys()) visit(file);
  return found;
}
