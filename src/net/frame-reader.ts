/**
 * Reads the socket of a client's WebSocket so that each frame arrives in one buffer. By itself Node.js
 * allocates a buffer for every 64 KiB that it reads, and ws copies them into one more for the message. Here the
 * kernel copies a long frame straight to its place. A whole binary message, which has nothing left to validate,
 * bypasses ws and its stream. All other frames go to ws.
 */
import type { OnReadOpts, Socket } from 'node:net';

/** Every read that does not continue a frame goes here, and is copied before the next one. */
const SCRATCH = Buffer.allocUnsafeSlow(64 * 1024);
/** The longest header of a WebSocket frame (RFC 6455, section 5.2). */
const HEADER_BYTES_MAX = 14;
/** The first byte of an unfragmented binary message without extensions. */
const WHOLE_BINARY = 0x82;
const MASKED = 0x80;

export class FrameReader {
  /** The option of this name for net.connect() and tls.connect(). */
  readonly onread: OnReadOpts = {
    buffer: () => this.frame?.subarray(this.filled) ?? SCRATCH,
    callback: (length) => {
      this.receive(length);
      return true;
    },
  };

  private socket: Socket | undefined;
  /** Null during the HTTP upgrade, and whenever the start of the next frame is not known. */
  private onMessage: ((payload: Buffer) => void) | null = null;
  /** A frame of which `filled` bytes have arrived. */
  private frame: Buffer | null = null;
  private filled = 0;
  /** The beginning of a header. */
  private carried: Buffer | null = null;

  /** A longer frame is passed on as it arrives, for ws to refuse. */
  constructor(private readonly payloadBytesMax: number) {}

  /** To be called with the socket that has `onread`, before it connects. */
  attach(socket: Socket): void {
    this.socket = socket;
  }

  /** To be called when the WebSocket has opened. `onMessage` gets the messages that bypass ws, and may keep them. */
  begin(onMessage: (payload: Buffer) => void): void {
    // Bytes that came with the answer to the upgrade may end within a frame.
    if (this.socket!.readableLength === 0) this.onMessage = onMessage;
  }

  private receive(length: number): void {
    const { frame, carried } = this;
    if (frame) {
      this.filled += length;
      if (this.filled < frame.length) return;
      this.frame = null;
      this.deliver(frame);
    } else if (carried) {
      this.carried = null;
      this.split(Buffer.concat([carried, SCRATCH.subarray(0, length)]), carried.length + length);
    } else this.split(SCRATCH, length);
  }

  private split(bytes: Buffer, end: number): void {
    for (let at = 0; at < end;) {
      const size = this.onMessage ? frameSize(bytes, at, end) : Infinity;
      if (size === null) {
        this.carried = Buffer.from(bytes.subarray(at, end));
        return;
      }
      if (size > this.payloadBytesMax + HEADER_BYTES_MAX) {
        this.onMessage = null;
        this.socket!.push(Buffer.from(bytes.subarray(at, end)));
        return;
      }
      const frame = Buffer.allocUnsafe(size);
      const filled = bytes.copy(frame, 0, at, Math.min(at + size, end));
      at += filled;
      if (filled === size) this.deliver(frame);
      else {
        this.frame = frame;
        this.filled = filled;
      }
    }
  }

  /** ws handles a frame before emit() returns, so the two ways keep the order. */
  private deliver(frame: Buffer): void {
    const length = frame[1]!;
    const headerBytes = length < 126 ? 2 : length === 126 ? 4 : 10;
    if (frame[0] === WHOLE_BINARY && length < MASKED && frame.length - headerBytes <= this.payloadBytesMax)
      this.onMessage!(frame.subarray(headerBytes));
    else this.socket!.emit('data', frame);
  }
}

/** The size of the frame that begins at `at`, with its header; null: its length does not end before `end`. */
function frameSize(bytes: Buffer, at: number, end: number): number | null {
  if (end - at < 2) return null;
  const length = bytes[at + 1]! & 0x7f;
  const maskBytes = bytes[at + 1]! & MASKED ? 4 : 0;
  if (length < 126) return 2 + maskBytes + length;
  if (length === 126) return end - at < 4 ? null : 4 + maskBytes + bytes.readUInt16BE(at + 2);
  if (end - at < 10) return null;
  return 10 + maskBytes + bytes.readUInt32BE(at + 2) * 2 ** 32 + bytes.readUInt32BE(at + 6);
}
