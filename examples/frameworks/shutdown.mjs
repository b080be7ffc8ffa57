// Closes a server of `node:http`. Its own `close()` keeps serving busy connections, so this also ends keep-alive.
export function shutdown(web) {
  Object.assign(web, { maxRequestsPerSocket: 1, keepAliveTimeout: 1 });
  return new Promise((resolve) => web.close(resolve));
}
