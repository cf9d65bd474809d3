/** Reads the answer of a server that need not be ours. */
import type { Readable } from 'node:stream';

/** Throws the stream's error, and an error as soon as more than `maxBytes` have arrived. */
export async function textOf(answer: Readable, maxBytes: number): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of answer as AsyncIterable<Buffer>) {
    if ((bytes += chunk.length) > maxBytes) throw new Error('its answer is too long');
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}
