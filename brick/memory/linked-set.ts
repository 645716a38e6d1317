/** A value's node in a `LinkedSet`. The caller keeps it in order to remove the value. */
export interface ListNode<T> {
  readonly value: T;
  before: ListNode<T> | null;
  after: ListNode<T> | null;
  /** Null once the node has been removed. */
  linkedSet: LinkedSet<T> | null;
}

/**
 * A set in insertion order, for entries that are added and removed with every command. Unlike in a
 * Set (see `NumberMap`), a removed node keeps no other node alive.
 */
export class LinkedSet<T> {
  size = 0;
  #first: ListNode<T> | null = null;
  #last: ListNode<T> | null = null;

  get first(): T | null {
    return this.#first === null ? null : this.#first.value;
  }

  enter(value: T): ListNode<T> {
    const listNode: ListNode<T> = { value, before: this.#last, after: null, linkedSet: this };
    if (this.#last === null) this.#first = listNode;
    else this.#last.after = listNode;
    this.#last = listNode;
    this.size += 1;
    return listNode;
  }

  /** Removes the node. Returns false if it is not in this set. */
  leave(listNode: ListNode<T>): boolean {
    if (listNode.linkedSet !== this) return false;
    const { before, after } = listNode;
    if (before === null) this.#first = after;
    else before.after = after;
    if (after === null) this.#last = before;
    else after.before = before;
    listNode.before = listNode.after = listNode.linkedSet = null;
    this.size -= 1;
    return true;
  }

  clear(): void {
    while (this.#first !== null) this.leave(this.#first);
  }

  /** A copy of the current members. */
  members(): T[] {
    const all: T[] = [];
    for (let listNode = this.#first; listNode !== null; listNode = listNode.after)
      all.push(listNode.value);
    return all;
  }

  /** No value may be removed during the iteration. */
  *[Symbol.iterator](): IterableIterator<T> {
    for (let listNode = this.#first; listNode !== null; listNode = listNode.after)
      yield listNode.value;
  }
}
