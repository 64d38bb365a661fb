// The floor: the system calls of a Produce request, and next to nothing else.
//
//     floor PORT FILE
//
// It reads requests, appends each batch to FILE and responds with success. It checks nothing, so it only serves the load
// generator: Produce in a flexible version, without a transactional id, for one partition of a topic with a short name.
// Any other request gets a response that begins with the error code 0, which passes for ApiVersions.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { READ_BYTES = 64 << 10, RESPONSE_BYTES_MAX = 256, EVENTS = 256 };

struct connection {
    int socket;
    uint8_t *unread; // the beginning of a request that is not complete, with room for all of it
    size_t unread_bytes, room_bytes;
};

static int log_file;
static uint8_t input[READ_BYTES], output[READ_BYTES];

static void fail(const char *what) {
    perror(what);
    exit(1);
}

static size_t frame_bytes(const uint8_t *frame) {
    uint32_t size;
    memcpy(&size, frame, 4);
    return 4 + (size_t)ntohl(size);
}

// Appends the batch of a Produce request, and fills in the body of a zeroed response. Returns the size of that body.
static size_t produce(const uint8_t *request, uint8_t *body) {
    size_t client_id_bytes = request[12] << 8 | request[13];
    // After the header: its tags (1), the transactional id (1), acks (2), the timeout (4) and the count of topics (1).
    const uint8_t *topic = request + 14 + client_id_bytes + 9;
    size_t topic_bytes = topic[0]; // with the byte of its length
    const uint8_t *partition = topic + topic_bytes + 1, *batch = partition + 4;
    while (*batch++ & 0x80) {} // its length
    const uint8_t *end = request + frame_bytes(request) - 3; // the tags of partition, topic and request
    if (write(log_file, batch, end - batch) != end - batch) fail("write");

    body[1] = 2; // one topic, after the tags of the header
    memcpy(body + 2, topic, topic_bytes);
    body[2 + topic_bytes] = 2; // one partition
    memcpy(body + 3 + topic_bytes, partition, 4);
    size_t errors_at = 3 + topic_bytes + 4 + 2 + 3 * 8; // index, error code, offset, time and start offset
    body[errors_at] = 1; // no errors of records
    return errors_at + 1 + 1 + 2 + 4 + 1; // then no message, the tags of partition and topic, throttle time and tags
}

// Writes the response to a request. Returns its size.
static size_t respond(const uint8_t *request, uint8_t *response) {
    memset(response, 0, RESPONSE_BYTES_MAX);
    int is_produce = request[4] == 0 && request[5] == 0;
    size_t body_bytes = is_produce ? produce(request, response + 8) : 2;
    uint32_t size = htonl(4 + body_bytes);
    memcpy(response, &size, 4);
    memcpy(response + 4, request + 8, 4); // the correlation id
    return 8 + body_bytes;
}

// Keeps the beginning of a request until the rest arrives. The buffer stays, since new pages are expensive.
static void keep(struct connection *c, const uint8_t *rest, size_t rest_bytes) {
    size_t room_bytes = READ_BYTES + (rest_bytes >= 4 ? frame_bytes(rest) : 0);
    if (rest_bytes > 0 && room_bytes > c->room_bytes) {
        uint8_t *larger = malloc(room_bytes);
        if (!larger) fail("malloc");
        memcpy(larger, rest, rest_bytes);
        free(c->unread);
        c->unread = larger;
        c->room_bytes = room_bytes;
    } else if (rest_bytes > 0 && rest != c->unread) {
        memmove(c->unread, rest, rest_bytes);
    }
    c->unread_bytes = rest_bytes;
}

// One read, and one send for the responses to all complete requests. Returns 0 when the connection has ended.
static int serve(struct connection *c) {
    uint8_t *data = c->unread ? c->unread : input;
    ssize_t got = recv(c->socket, data + c->unread_bytes, c->unread ? c->room_bytes - c->unread_bytes : READ_BYTES, 0);
    if (got <= 0) return 0;
    size_t size = c->unread_bytes + got, at = 0, output_bytes = 0;
    for (; size - at >= 4 && size - at >= frame_bytes(data + at); at += frame_bytes(data + at)) {
        if (output_bytes > sizeof output - RESPONSE_BYTES_MAX) return 0; // more than the load generator sends at once
        output_bytes += respond(data + at, output + output_bytes);
    }
    keep(c, data + at, size - at);
    return output_bytes == 0 || send(c->socket, output, output_bytes, MSG_NOSIGNAL) > 0;
}

static void watch(int poller, int socket, struct connection *c) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = c};
    if (epoll_ctl(poller, EPOLL_CTL_ADD, socket, &event)) fail("epoll_ctl");
}

int main(int count, char **arguments) {
    if (count != 3) return fputs("usage: floor PORT FILE\n", stderr), 2;
    if ((log_file = open(arguments[2], O_CREAT | O_WRONLY | O_APPEND, 0600)) < 0) fail(arguments[2]);
    int listener = socket(AF_INET, SOCK_STREAM, 0), poller = epoll_create1(0), on = 1;
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on); // connections inherit it
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(atoi(arguments[1])), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, SOMAXCONN)) fail("listen");
    watch(poller, listener, NULL);
    for (;;) {
        struct epoll_event events[EVENTS];
        int ready = epoll_wait(poller, events, EVENTS, -1);
        for (int i = 0; i < ready; i++) {
            struct connection *c = events[i].data.ptr;
            if (!c) {
                if (!(c = calloc(1, sizeof *c))) fail("calloc");
                c->socket = accept(listener, NULL, NULL);
                watch(poller, c->socket, c);
            } else if (!serve(c)) {
                close(c->socket);
                free(c->unread);
                free(c);
            }
        }
    }
}
