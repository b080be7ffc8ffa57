/** A replicated shop in a simulated cluster, for the tests of `connect()`. */
import { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { AppCluster } from "./app_cluster.ts";
import { simulate, started } from "../../support/simulate.ts";

type Shop = { accounts: Record<string, number>; orders: ReplicatedMap<number, string> };
export const state = (): Shop => ({ accounts: { ann: 10, bob: 0 }, orders: new ReplicatedMap() });
export const commands = {
  pay({ accounts }: Shop, name: string): number {
    accounts[name] = (accounts[name] ?? 0) - 1;
    if (accounts[name] < 0) throw Object.assign(new Error("not enough money"), { code: 402 });
    return accounts[name];
  },
  earn: ({ accounts }: Shop, name: string): number => accounts[name] = (accounts[name] ?? 0) + 1,
  order({ orders }: Shop, count: number): number {
    const from = orders.size;
    for (let at = 0; at < count; at++) orders.set(from + at, `order ${from + at} `.padEnd(100, "."));
    return orders.size;
  },
};
export type ShopCluster = AppCluster<Shop, typeof commands>;

export function withShop(seed: number, test: (shop: ShopCluster) => Promise<void>): Promise<void> {
  return simulate({ seed, start: started(AppCluster), state, commands, upgradeAfterMs: 0 }, async (shop) => {
    await test(shop as ShopCluster);
    await shop.stopAll();
  });
}
