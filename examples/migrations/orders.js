// Selectors that read `orders` before, during and after the migration in growth.js. See docs/migrations.md.
import { ReplicatedMap } from "@balsa/balsa";

export function orderOf({ orders, moved }, key) {
  if (orders instanceof ReplicatedMap) return orders.get(key);
  return moved?.get(key) ?? orders[key]; // for a Map: orders.get(key)
}

export function allOrders({ orders, moved }) {
  if (orders instanceof ReplicatedMap) return [...orders.values()];
  return [...moved?.values() ?? [], ...Object.values(orders)]; // for a Map: orders.values()
}
