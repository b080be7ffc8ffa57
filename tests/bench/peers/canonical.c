/*
 * Runs one of three servers with canonical/raft, the C library that dqlite uses. `programs.ts` describes the arguments
 * and the output.
 *
 * The server that gets the IN_FLIGHT arguments becomes the leader, because the other servers have a longer election
 * timeout. The leader makes the calls itself, on the thread that runs Raft, so there is no client. The state machine is
 * empty, and no snapshots are taken.
 */
#include <raft.h>
#include <raft/uv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

/* The command size: a 12-byte key plus a 100-byte value. The library requires a multiple of 8. */
enum { COMMAND_BYTES = 112, SERVERS = 3 };

struct call {
    struct raft_apply request;
    uint64_t begun_ns;
};

static struct raft raft;

/* The duration of each measurement, and the concurrency of the remaining measurements. */
static double seconds;
static char **levels;

/* The current measurement. Calls that start before `from_ns` are the warm-up. No call starts after `until_ns`. */
static int in_flight;
static uint64_t from_ns, until_ns;
static double *durations_ms;
static size_t count, room;

static void check(int code, const char *what) {
    if (code == 0) return;
    fprintf(stderr, "canonical/raft: cannot %s: %s; %s\n", what, raft_strerror(code), raft_errmsg(&raft));
    exit(1);
}

static int by_size(const void *a, const void *b) {
    double left = *(const double *)a, right = *(const double *)b;
    return (left > right) - (left < right);
}

static void begin(struct call *call);

static void measure_next(void) {
    if (*levels == NULL) exit(0);
    in_flight = atoi(*levels++);
    count = 0;
    from_ns = uv_hrtime() + (uint64_t)(seconds * 1e8);
    until_ns = from_ns + (uint64_t)(seconds * 1e9);
    for (int i = in_flight; i > 0; i--) begin(malloc(sizeof(struct call)));
}

static void report(uint64_t now_ns) {
    qsort(durations_ms, count, sizeof *durations_ms, by_size);
    printf("%d %.1f %.4f\n", in_flight, count / ((now_ns - from_ns) / 1e9),
           count == 0 ? 0 : (durations_ms[(count - 1) / 2] + durations_ms[count / 2]) / 2);
    fflush(stdout);
}

static void on_applied(struct raft_apply *request, int status, void *result) {
    static int ended;
    struct call *call = request->data;
    uint64_t now_ns = uv_hrtime();
    (void)result;
    check(status, "apply a command");
    if (call->begun_ns >= from_ns) {
        if (count == room) durations_ms = realloc(durations_ms, (room = 2 * room + 1024) * sizeof *durations_ms);
        durations_ms[count++] = (now_ns - call->begun_ns) / 1e6;
    }
    if (now_ns < until_ns) {
        begin(call);
        return;
    }
    free(call);
    if (++ended < in_flight) return;
    ended = 0;
    report(now_ns);
    measure_next();
}

static void begin(struct call *call) {
    /* The library frees the command. */
    struct raft_buffer command = {.base = raft_calloc(1, COMMAND_BYTES), .len = COMMAND_BYTES};
    call->request.data = call;
    call->begun_ns = uv_hrtime();
    check(raft_apply(&raft, &call->request, &command, 1, on_applied), "propose a command");
}

static void on_poll(uv_timer_t *timer) {
    if (raft_state(&raft) != RAFT_LEADER) return;
    uv_timer_stop(timer);
    measure_next();
}

static int apply(struct raft_fsm *fsm, const struct raft_buffer *command, void **result) {
    (void)fsm, (void)command;
    *result = NULL;
    return 0;
}

static int no_snapshot(struct raft_fsm *fsm, struct raft_buffer *parts[], unsigned *part_count) {
    (void)fsm, (void)parts, (void)part_count;
    return RAFT_BUSY;
}

static int no_restore(struct raft_fsm *fsm, struct raft_buffer *state) {
    (void)fsm, (void)state;
    return RAFT_INVALID;
}

int main(int argument_count, char **arguments) {
    static struct raft_uv_transport transport;
    static struct raft_io io;
    static struct raft_fsm fsm = {.version = 1, .apply = apply, .snapshot = no_snapshot, .restore = no_restore};
    uv_loop_t *loop = uv_default_loop();
    uv_timer_t poll;
    if (argument_count < 3 + SERVERS) {
        fprintf(stderr, "usage: canonical DIRECTORY ID ADDRESS ADDRESS ADDRESS [SECONDS IN_FLIGHT...]\n");
        return 2;
    }
    char **addresses = arguments + 3;
    int id = atoi(arguments[2]);
    check(raft_uv_tcp_init(&transport, loop), "make a transport");
    check(raft_uv_init(&io, loop, arguments[1], &transport), "open the directory");
    raft_uv_set_connect_retry_delay(&io, 20);
    check(raft_init(&raft, &io, &fsm, id, addresses[id - 1]), "make a server");
    raft_set_snapshot_threshold(&raft, 1u << 30);
    struct raft_configuration members;
    raft_configuration_init(&members);
    for (int i = 0; i < SERVERS; i++) {
        check(raft_configuration_add(&members, i + 1, addresses[i], RAFT_VOTER), "name a member");
    }
    check(raft_bootstrap(&raft, &members), "found the cluster");
    raft_configuration_close(&members);
    if (argument_count > 3 + SERVERS) {
        seconds = atof(addresses[SERVERS]);
        levels = addresses + SERVERS + 1;
        uv_timer_init(loop, &poll);
        uv_timer_start(&poll, on_poll, 20, 20);
    } else {
        raft_set_election_timeout(&raft, 10000);
    }
    check(raft_start(&raft), "start");
    return uv_run(loop, UV_RUN_DEFAULT);
}
