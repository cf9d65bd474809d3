/** The size of a JSON text says little about the memory that its values take, so servers count them first. */

const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE] = Buffer.from('"\\,[{');

/** Counts the values of a JSON text while it arrives, before anything is built of them. */
export class ValueCounter {
  count = 0;
  private isInString = false;
  private isEscaped = false;

  push(chunk: Buffer): void {
    for (let i = 0; i < chunk.length; i++) {
      const byte = chunk[i];
      if (this.isEscaped) this.isEscaped = false;
      else if (byte === QUOTE) this.isInString = !this.isInString;
      else if (this.isInString) this.isEscaped = byte === BACKSLASH;
      else if (byte === COMMA || byte === BRACKET || byte === BRACE) this.count++;
    }
  }
}
