/**
 * The programs and the values with which the old disks were written. A log of cluster version 3 has the commands
 * themselves, so a test must replay it with the same program.
 *
 * @module
 */

export interface Shop {
  stock: number;
  sales: number;
}

export const shop = {
  state: (): Shop => ({ stock: 1000, sales: 0 }),
  commands: {
    sell(shop: Shop, quantity: number): number {
      shop.stock -= quantity;
      return ++shop.sales;
    },
  },
};

export type Offer = Record<string, unknown>;

export const offer = {
  state: (): Offer => ({ price: 1, coupon: "new" }),
  commands: {
    sell: (offer: Offer): number => offer.price = Number(offer.price) + 1,
    drop: (offer: Offer, field: string): boolean => delete offer[field],
  },
};

/** Returns a command whose error names the node that runs it. */
export function failingOn(id: string): { fail(): void } {
  return {
    fail(): void {
      throw new TypeError(`the message of ${id}`);
    },
  };
}

/** Returns a string that takes a byte for each character in UTF-8, but two in memory. */
export function wideText(length: number): string {
  return "€".padEnd(length, "x");
}

export type User = { id: string; email: string; age: number };

export const userIndexes = { unique: { email: ["email"] }, indexes: { byAge: ["age"] } } as const;
export const ada: User = { id: "ada", email: "ada@x", age: 0 };
export const bob: User = { id: "bob", email: "bob@x", age: 1 };
export const eve: User = { id: "eve", email: "eve@x", age: 2 };
