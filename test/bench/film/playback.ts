export interface Film {
  readonly lengthMs: number;
  /** How much of the film the player loads before it starts to play. */
  readonly bufferMs: number;
  /** The playing time of one piece, the unit in which the film is read. */
  readonly pieceMs: number;
}

/**
 * A model of a video player. Playback starts once the buffer is full. If the buffer runs empty,
 * playback stalls until it is full again.
 */
export class Playback {
  /** How long each stall has lasted, in ms. */
  readonly stallsMs: number[] = [];
  readonly #film: Film;
  #loadedMs = 0;
  #shownMs = 0;
  #isShowing = false;

  constructor(film: Film) {
    this.#film = film;
  }

  get shownMs(): number {
    return this.#shownMs;
  }

  get isOver(): boolean {
    return this.#shownMs >= this.#film.lengthMs;
  }

  /** The number of pieces that fit into the buffer now. */
  get piecesWanted(): number {
    const { lengthMs, bufferMs, pieceMs } = this.#film;
    const left = Math.ceil((lengthMs - this.#loadedMs) / pieceMs);
    return Math.min(left, Math.floor((this.#shownMs + bufferMs - this.#loadedMs) / pieceMs));
  }

  load(pieces: number): void {
    const loadedMs = this.#loadedMs + pieces * this.#film.pieceMs;
    this.#loadedMs = Math.min(this.#film.lengthMs, loadedMs);
  }

  pass(ms: number): void {
    if (!this.#isShowing) {
      const stalls = this.stallsMs.length;
      if (stalls > 0) this.stallsMs[stalls - 1]! += ms;
      this.#isShowing = this.piecesWanted === 0;
      return;
    }
    this.#shownMs = Math.min(this.#loadedMs, this.#shownMs + ms);
    if (this.#shownMs < this.#loadedMs || this.isOver) return;
    this.#isShowing = false;
    this.stallsMs.push(0);
  }
}
