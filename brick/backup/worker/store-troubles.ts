import type { RepositoryAccess } from "../store/repository-access.ts";

/**
 * What is currently wrong with the stores of a brick's repositories, for status. A hang never fails
 * a call, and damage on one backup server is worked around, so neither would show as an error.
 */

export type Place = Pick<RepositoryAccess, "address" | "endpoint">;

/** A hang lasts until the store answers. Damage lasts until a full verification finds none. */
export const troubleKinds = ["hang", "damage"] as const;
export type TroubleKind = (typeof troubleKinds)[number];

/** Reports a trouble, or its end if `text` is empty. */
export type OnTrouble = (place: Place, kind: TroubleKind, text: string) => void;

export const troubleTextMax = 400;

export function placeKey({ address, endpoint }: Place): string {
  return `${endpoint} ${address}`;
}

export class StoreTroubles {
  readonly #texts = new Map<string, string>();
  /** Called after each report. */
  onNote = () => {};

  readonly note: OnTrouble = (place, kind, text) => {
    const key = `${kind} ${placeKey(place)}`;
    if (text === "") this.#texts.delete(key);
    else this.#texts.set(key, text.slice(0, troubleTextMax));
    this.onNote();
  };

  /** Empty if the store has no such trouble. */
  of(place: Place, kind: TroubleKind): string {
    return this.#texts.get(`${kind} ${placeKey(place)}`) ?? "";
  }
}
