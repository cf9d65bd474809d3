/** HTML templates that escape the text put into them. */

export class Html {
  constructor(readonly text: string) {}
}

type Part = string | number | Html | readonly Html[];

const ENTITIES: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  "'": '&#39;',
};

const escaped = (part: Part): string => {
  if (part instanceof Html) return part.text;
  if (Array.isArray(part)) return (part as readonly Html[]).map(({ text }) => text).join('\n');
  return String(part).replace(/[&<>"']/g, (character) => ENTITIES[character]!);
};

/** A template tag: escapes each part that is not `Html` itself. */
export function html(strings: TemplateStringsArray, ...parts: readonly Part[]): Html {
  return new Html(strings.reduce((all, one, i) => all + escaped(parts[i - 1]!) + one));
}

const STYLE = `
  body { font: 16px/1.5 system-ui, sans-serif; color: #222; background: #fff; max-width: 52rem; margin: 2rem auto; padding: 0 1rem; }
  h1 { font-size: 1.6rem; } h2 { font-size: 1.3rem; margin-top: 3rem; border-top: 1px solid #ccc; padding-top: 1.5rem; }
  dt { font-weight: 600; } dd { margin: 0 0 .6rem; }
  figure { margin: 1.5rem 0; } figure svg { max-width: 100%; height: auto; }
  .wide { overflow-x: auto; } table { border-collapse: collapse; font-size: .9rem; }
  th, td { text-align: left; padding: .25rem .8rem .25rem 0; border-bottom: 1px solid #ddd; vertical-align: top; }
  td.number, th.number { text-align: right; white-space: nowrap; font-variant-numeric: tabular-nums; }
  .failed { border-left: 4px solid #D55E00; padding-left: 1rem; } .note { color: #555; font-size: .9rem; }
`;

/** A complete, self-contained page. */
export function page(title: string, body: readonly Html[]): string {
  return html`<!doctype html>
    <html lang="en">
      <head>
        <meta charset="utf-8" />
        <meta name="viewport" content="width=device-width, initial-scale=1" />
        <title>${title}</title>
        <style>
          ${new Html(STYLE)}
        </style>
      </head>
      <body>
        <h1>${title}</h1>
        ${body}
      </body>
    </html> `.text;
}

export interface HtmlColumn<Row> {
  readonly title: string;
  readonly isNumber?: boolean;
  cell(row: Row): string;
}

export function table<Row>(columns: readonly HtmlColumn<Row>[], rows: readonly Row[]): Html {
  const kind = (column: HtmlColumn<Row>): Html => new Html(column.isNumber ? ' class="number"' : '');
  return html`<div class="wide">
    <table>
      <tr>
        ${columns.map((column) => html`<th${kind(column)}>${column.title}</th>`)}
      </tr>
      ${rows.map(
        (row) =>
          html`<tr>
            ${columns.map((column) => html`<td${kind(column)}>${column.cell(row)}</td>`)}
          </tr>`,
      )}
    </table>
  </div>`;
}
