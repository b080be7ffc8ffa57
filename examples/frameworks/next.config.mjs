// Otherwise Next.js bundles Balsa twice, which breaks `instanceof` for `ReplicatedMap`, though not for errors.
export default { serverExternalPackages: ["@balsa/balsa"] };
