# One node of a Balsa cluster; see ../deploy.md. Build it from the root of the repository:
#   docker build --file docs/deploy/Dockerfile --tag balsa .
FROM denoland/deno:2.9.11 AS build
WORKDIR /balsa
COPY . .
RUN deno task build:bundle

FROM denoland/deno:2.9.11
COPY --from=build /balsa/balsa.js /balsa.js
# With exec, Deno replaces the shell, so that the node receives the stop signal.
RUN printf '#!/bin/sh\nexec deno run --no-prompt --allow-all %s /balsa.js "$@"\n' \
  --v8-flags=--heap-growing-percent=50,--initial-heap-size=192,--invocation-count-for-turbofan=300 \
  > /usr/local/bin/balsa && chmod 755 /usr/local/bin/balsa
RUN mkdir /data && chown deno:deno /data && chmod 700 /data
USER deno
ENV BALSA_DATA=/data/node NO_COLOR=1
# Makes Deno read its sockets in every turn of a busy event loop.
ENV DENO_TOKIO_EVENT_INTERVAL=1
VOLUME /data
EXPOSE 7001
ENTRYPOINT ["balsa"]
CMD ["node"]
