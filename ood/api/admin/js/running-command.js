// A command that runs as an app: its input and output pass through the API in pieces.

import { appPath, request } from './api.js';

const CHUNK_BYTES = 1 << 20;

/** @typedef {{ status: number, error: string, hint: string }} Result */

/** @param {string} base64 */
const decode = (base64) => Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));

export class RunningCommand {
  /**
   * @param {string} app
   * @param {string} id
   */
  constructor(app, id) {
    this.path = appPath(app, 'commands', id);
    this.isOver = false;
    this.isStopped = false;
  }

  /**
   * Reads the output until the command ends, which also keeps ood from stopping it.
   * @param {(text: string) => void} onText
   * @returns {Promise<Result>}
   */
  async follow(onText) {
    const decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };
    try {
      for (;;) {
        const output = await request('POST', `${this.path}/output`);
        for (const [stream, decoder] of Object.entries(decoders)) {
          if (output[stream]) onText(decoder.decode(decode(output[stream]), { stream: true }));
        }
        if (output.result) return output.result;
      }
    } finally {
      this.isOver = true;
    }
  }

  /**
   * Sends the whole input, one piece at a time. If that fails, the command is stopped.
   * @param {Blob} content
   * @param {(sent: number) => void} [onProgress]
   */
  async send(content, onProgress) {
    let sent = 0;
    try {
      while (!this.isOver && !this.isStopped) {
        const end = sent + CHUNK_BYTES >= content.size;
        const piece = content.slice(sent, sent + CHUNK_BYTES);
        const { accepted, closed } = await request('POST', `${this.path}/input?end=${end}`, piece);
        sent += accepted;
        onProgress?.(sent);
        if (closed) return;
      }
    } catch (/** @type {any} */ problem) {
      if (problem.status === 404) return; // it has ended, and its result says why
      await this.stop();
      throw problem;
    }
  }

  async stop() {
    this.isStopped = true;
    if (!this.isOver) await request('DELETE', this.path).catch(() => {}); // ood stops it by itself
  }
}
