/**
 * Host names and wildcard addresses for simulated and in-memory networks, which only know exact addresses.
 *
 * @module
 */
import { formatAddress, isUnspecified, type Network, parseAddress } from "../../raft/common/ports/network.ts";

/**
 * Returns the network as seen from the machine with the IP address `ip`. `names` maps host names to IP addresses. As
 * with real sockets, a listener on a wildcard address reports that wildcard as its address, and a listener on a host
 * name reports the resolved IP address.
 */
export function onHost(network: Network, ip: string, names: Readonly<Record<string, string>> = {}): Network {
  const resolve = (address: string): string => {
    const { hostname, port } = parseAddress(address);
    return formatAddress({ hostname: isUnspecified(hostname) ? ip : names[hostname] ?? hostname, port });
  };
  return {
    async listen(address, accept, refuse) {
      const listener = await network.listen(resolve(address), accept, refuse);
      const { hostname } = parseAddress(address);
      const wildcard = formatAddress({ hostname, port: parseAddress(listener.address).port });
      return { address: isUnspecified(hostname) ? wildcard : listener.address, close: () => listener.close() };
    },
    connect: async (address, options) => await network.connect(resolve(address), options),
  };
}
