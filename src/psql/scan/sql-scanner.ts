/**
 * Splits SQL input into statements as psql's lexer (psqlscan.l) does: quotes of all kinds,
 * nested comments, parentheses, BEGIN ATOMIC bodies, variables, backslash commands anywhere.
 */
import type { ScanHost, ScanInput } from './input.js';

/**
 * Why the scan stopped: a statement's end, a backslash command, or the line's end within or after something.
 */
export type ScanResult = 'semicolon' | 'backslash' | 'incomplete' | 'eol';
/** The construct that the next line would continue, for the prompt. */
export type PromptKind =
  | 'ready'
  | 'continue'
  | 'single-quote'
  | 'double-quote'
  | 'dollar-quote'
  | 'comment'
  | 'paren'
  | 'copy';

/** Statement text as collected so far. */
export interface QueryBuffer {
  text: string;
}

type State =
  | 'initial'
  | 'bits' // B'..' and X'..'
  | 'string'
  | 'escape-string'
  | 'after-string'
  | 'unicode-string'
  | 'dollar'
  | 'identifier'
  | 'unicode-identifier'
  | 'comment';

const WHITESPACE = /[ \t\n\r\f\v]+|--[^\n\r]*/y;
const COMMENT_START = /\/\*/y;
const COMMENT_PART = /[^*/]+|\*+(?!\/)|\//y;
const COMMENT_STOP = /\*+\//y;
const STRING_START = /[bB]'|[xX]'|[eE]'|[uU]&'|'/y;
const NATIONAL = /[nN](?=')/y;
const QUOTED_IDENTIFIER = /[uU]&"|"/y;
const DOLLAR_QUOTE = /\$(?:[A-Za-z\u0080-\uffff_][A-Za-z\u0080-\uffff_0-9]*)?\$/y;
const CONTINUES_STRING = /(?:[ \t\f\v]|--[^\n\r]*)*[\n\r](?:[ \t\n\r\f\v]+|--[^\n\r]*[\n\r])*'/y;
const FORCED = /\\[;:]/y;
const VARIABLE = /:[A-Za-z\u0080-\uffff_0-9]+/y;
const LITERAL_VARIABLE = /:'[A-Za-z\u0080-\uffff_0-9]+'/y;
const IDENTIFIER_VARIABLE = /:"[A-Za-z\u0080-\uffff_0-9]+"/y;
const TEST_VARIABLE = /:\{\?[A-Za-z\u0080-\uffff_0-9]+\}/y;
const CAST = /::|:=/y;
const WORD = /[A-Za-z\u0080-\uffff_][A-Za-z\u0080-\uffff_0-9$]*/y;
const NUMBER = /\$?[0-9][0-9A-Za-z\u0080-\uffff_$]*/y;
const OPERATOR = /[~!@#^&|`?+\-*/%<>=]+/y;
const ANY = /[^]/y;
/** Character classes only: a pattern of alternatives needs memory for each character of a long string, and fails. */
const NOT_SINGLE = /[^']+/y;
const NOT_DOUBLE = /[^"]+/y;
const NOT_ESCAPE = /[^\\']+/y;

const PIECE_TOKENS = 4096;
/** The first words of a statement tell its kind; "copy binary db.schema.name from stdin" has the most. */
const FIRST_WORDS = 8;
const ROUTINE_START = /^create (?:or replace )?(?:function|procedure)(?: |$)/;

/** How far a statement has come, outside of quotes and comments. */
export interface Progress {
  parenDepth: number;
  beginDepth: number;
  /** Its first words outside of parentheses, in lower case. */
  words: readonly string[];
}

export const NO_PROGRESS: Readonly<Progress> = { parenDepth: 0, beginDepth: 0, words: [] };

export class SqlScanner {
  private state: State = 'initial';
  private stringState: State = 'string';
  private commentDepth = 0;
  private dollarTag = '';
  /** The statement has text before the piece that is being scanned. */
  private hasText = false;
  /** \if saves it, and restores it after a branch that was not taken. */
  progress: Progress = { ...NO_PROGRESS };
  /** Statements so far that ask for data from where commands come from, by their words: COPY ... FROM STDIN. */
  copiesIn = 0;

  constructor(private readonly host: ScanHost) {}

  /** Forgets what was begun: after \r, \g and the like. */
  reset(): void {
    this.state = 'initial';
    this.commentDepth = 0;
    this.progress = { ...NO_PROGRESS };
  }

  get inQuote(): boolean {
    return this.state !== 'initial' && this.state !== 'after-string';
  }

  /** Scans on, moving text to the buffer. `standardStrings`: backslashes in plain strings are data. */
  scan(
    input: ScanInput,
    buffer: QueryBuffer,
    standardStrings: boolean,
  ): { result: ScanResult; prompt: PromptKind; newlines: number } {
    let stop: ScanResult | null = null;
    let newlines = 0;
    while (!stop && !input.atEnd) {
      // To search a string that was built by appending, V8 first copies it into one piece. That frees the memory of
      // the tokens, but for the whole statement it would take quadratic time.
      const piece = { text: '' };
      this.hasText = buffer.text !== '';
      for (let tokens = 0; tokens < PIECE_TOKENS && !stop && !input.atEnd; tokens++)
        stop =
          this.state === 'initial' ? this.plain(input, piece, standardStrings) : this.quoted(input, piece);
      for (let at = piece.text.indexOf('\n'); at >= 0; at = piece.text.indexOf('\n', at + 1)) newlines++;
      buffer.text += piece.text;
    }
    const { result, prompt } = stop ? ({ result: stop, prompt: 'ready' } as const) : this.atLineEnd(buffer);
    return { result, prompt, newlines };
  }

  private atLineEnd(buffer: QueryBuffer): { result: ScanResult; prompt: PromptKind } {
    switch (this.state) {
      case 'initial':
      case 'after-string':
        if (this.progress.parenDepth > 0) return { result: 'incomplete', prompt: 'paren' };
        if (this.progress.beginDepth > 0) return { result: 'incomplete', prompt: 'continue' };
        if (buffer.text !== '') return { result: 'eol', prompt: 'continue' };
        return { result: 'incomplete', prompt: 'ready' };
      case 'comment':
        return { result: 'incomplete', prompt: 'comment' };
      case 'dollar':
        return { result: 'incomplete', prompt: 'dollar-quote' };
      case 'identifier':
      case 'unicode-identifier':
        return { result: 'incomplete', prompt: 'double-quote' };
      default:
        return { result: 'incomplete', prompt: 'single-quote' };
    }
  }

  /** One token outside of quotes and comments. */
  private plain(input: ScanInput, buffer: QueryBuffer, standardStrings: boolean): ScanResult | null {
    let token = input.match(WHITESPACE);
    if (token !== null) {
      if (this.hasText || buffer.text !== '') buffer.text += token; // nothing but space before a statement is kept
      return null;
    }
    if (this.opens(input, buffer, standardStrings)) return null;
    if ((token = input.match(FORCED)) !== null) {
      buffer.text += token[1]!;
      if (token[1] === ';') this.endsStatement();
      return null;
    }
    if (this.expands(input, buffer)) return null;
    if ((token = input.match(WORD)) !== null) {
      this.countWord(token);
      buffer.text += token;
      return null;
    }
    if ((token = input.match(NUMBER) ?? input.match(CAST)) !== null) {
      buffer.text += token;
      return null;
    }
    if ((token = input.peek(OPERATOR)) !== null) {
      const cut = token.slice(1).search(/\/\*|--/); // comments end an operator
      if (cut >= 0) token = token.slice(0, cut + 1);
      input.skip(token.length);
      buffer.text += token;
      return null;
    }
    token = input.match(ANY)!;
    if (token === '\\') return 'backslash';
    buffer.text += token;
    if (token === '(') this.progress.parenDepth++;
    else if (token === ')') this.progress.parenDepth = Math.max(0, this.progress.parenDepth - 1);
    else if (token === ';' && this.endsStatement()) return 'semicolon';
    return null;
  }

  /** Called at a semicolon, which ends nothing within parentheses or the body of a routine. */
  private endsStatement(): boolean {
    const { progress } = this;
    if (progress.parenDepth > 0 || progress.beginDepth > 0) return false;
    progress.words = [];
    return true;
  }

  /** Starts of comments, strings and quoted names. */
  private opens(input: ScanInput, buffer: QueryBuffer, standardStrings: boolean): boolean {
    let token = input.match(COMMENT_START);
    if (token !== null) {
      this.state = 'comment';
      this.commentDepth = 0;
    } else if ((token = input.match(STRING_START)) !== null) {
      const kind = token[0]!.toLowerCase();
      if (kind === 'b' || kind === 'x') this.state = 'bits';
      else if (kind === 'e') this.state = 'escape-string';
      else if (kind === 'u') this.state = 'unicode-string';
      else this.state = standardStrings ? 'string' : 'escape-string';
    } else if ((token = input.match(QUOTED_IDENTIFIER)) !== null) {
      this.state = token.length > 1 ? 'unicode-identifier' : 'identifier';
    } else if ((token = input.match(DOLLAR_QUOTE)) !== null) {
      this.state = 'dollar';
      this.dollarTag = token;
    } else if ((token = input.match(NATIONAL)) === null) return false;
    buffer.text += token;
    return true;
  }

  /** Variables: :name, :'name', :"name", :{?name}. */
  private expands(input: ScanInput, buffer: QueryBuffer): boolean {
    if (input.peek(CAST) !== null) return false;
    let token = input.match(VARIABLE);
    if (token !== null) {
      const name = token.slice(1);
      const value = this.host.variable(name, 'plain');
      if (value === undefined) buffer.text += token;
      else if (input.isExpanding(name)) {
        this.host.warn(`skipping recursive expansion of variable "${name}"`);
        buffer.text += token;
      } else input.push(value, name);
      return true;
    }
    token = expandQuoted(input, this.host);
    if (token === null) return false;
    buffer.text += token;
    return true;
  }

  /** Finds COPY FROM STDIN, and BEGIN ... END in the body of a routine. */
  private countWord(token: string): void {
    const { progress } = this;
    if (progress.parenDepth > 0) return;
    const word = token.toLowerCase();
    const { words } = progress;
    if (words.length < FIRST_WORDS) {
      const isSource = words[0] === 'copy' && words.indexOf('from') === words.length - 1;
      if (isSource && (word === 'stdin' || word === 'stdout')) this.copiesIn++; // PostgreSQL takes either for both
      progress.words = [...words, word];
    }
    if (word !== 'begin' && progress.beginDepth === 0) return;
    if (!ROUTINE_START.test(words.join(' '))) return;
    // CASE has an END too.
    if (word === 'begin' || word === 'case') progress.beginDepth++;
    else if (word === 'end') progress.beginDepth--;
  }

  /** One token within a quote or a comment. */
  private quoted(input: ScanInput, buffer: QueryBuffer): null {
    const take = (pattern: RegExp): string | null => {
      const token = input.match(pattern);
      if (token !== null) buffer.text += token;
      return token;
    };
    switch (this.state) {
      case 'comment':
        if (take(COMMENT_START) !== null) this.commentDepth++;
        else if (take(COMMENT_STOP) !== null) {
          if (this.commentDepth-- === 0) this.state = 'initial';
        } else take(COMMENT_PART);
        break;
      case 'identifier':
      case 'unicode-identifier':
        if (take(NOT_DOUBLE) === null && take(/""/y) === null && take(/"/y) !== null) this.state = 'initial';
        break;
      case 'dollar': {
        if (take(/[^$]+/y) !== null) break;
        const tag = input.peek(DOLLAR_QUOTE);
        if (tag === this.dollarTag) {
          input.skip(tag.length);
          buffer.text += tag;
          this.state = 'initial';
        } else take(ANY);
        break;
      }
      case 'after-string':
        if (take(CONTINUES_STRING) !== null) this.state = this.stringState;
        else this.state = 'initial';
        break;
      default:
        this.string(take);
    }
    return null;
  }

  private string(take: (pattern: RegExp) => string | null): void {
    const isEscaped = this.state === 'escape-string';
    if (take(isEscaped ? NOT_ESCAPE : NOT_SINGLE) !== null) return;
    if (isEscaped && take(/\\[^]/y) !== null) return;
    if (this.state !== 'bits' && take(/''/y) !== null) return;
    if (take(/'/y) !== null) {
      this.stringState = this.state;
      this.state = 'after-string';
    } else take(ANY); // a backslash at the end of the line
  }
}

/**
 * :'name', :"name" and :{?name}, which SQL and backslash
 * commands have in common; null when there is none here.
 */
export function expandQuoted(input: ScanInput, host: ScanHost): string | null {
  const literal = input.match(LITERAL_VARIABLE);
  if (literal !== null) return host.variable(literal.slice(2, -1), 'literal') ?? literal;
  const identifier = input.match(IDENTIFIER_VARIABLE);
  if (identifier !== null) return host.variable(identifier.slice(2, -1), 'identifier') ?? identifier;
  const test = input.match(TEST_VARIABLE);
  if (test !== null) return host.hasVariable(test.slice(3, -1)) ? 'TRUE' : 'FALSE';
  return null;
}
