#define _GNU_SOURCE
#include "passing.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

union attachment {
    struct cmsghdr aligned;
    char bytes[CMSG_SPACE(PASSED_MAX * sizeof(int))];
};

bool passing_send(int fd, char letter, const struct passed *sockets)
{
    union attachment attachment = {.bytes = {0}};
    struct iovec text = {&letter, 1};
    struct msghdr message = {.msg_iov = &text, .msg_iovlen = 1};
    size_t size = sockets->count * sizeof(int);
    if (size > 0) {
        message.msg_control = attachment.bytes;
        message.msg_controllen = CMSG_SPACE(size);
        struct cmsghdr *head = CMSG_FIRSTHDR(&message);
        *head =
            (struct cmsghdr){.cmsg_len = CMSG_LEN(size), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        memcpy(CMSG_DATA(head), sockets->fds, size);
    }
    return sendmsg(fd, &message, MSG_NOSIGNAL) == 1;
}

ssize_t passing_receive(int fd, void *bytes, size_t size, struct passed *sockets)
{
    union attachment attachment;
    struct iovec text = {bytes, size};
    struct msghdr message = {.msg_iov = &text,
                             .msg_iovlen = 1,
                             .msg_control = attachment.bytes,
                             .msg_controllen = sizeof attachment};
    ssize_t n;
    do n = recvmsg(fd, &message, MSG_CMSG_CLOEXEC);
    while (n < 0 && errno == EINTR);
    struct cmsghdr *head = n > 0 ? CMSG_FIRSTHDR(&message) : NULL;
    sockets->count = head && head->cmsg_type == SCM_RIGHTS ? (head->cmsg_len - CMSG_LEN(0)) / sizeof(int) : 0;
    if (sockets->count > 0) memcpy(sockets->fds, CMSG_DATA(head), sockets->count * sizeof(int));
    return n;
}

void passing_close(struct passed *sockets)
{
    /* The library replaces close(), and the activator has no `real`. The system call works in both. */
    while (sockets->count > 0) syscall(SYS_close, sockets->fds[--sockets->count]);
}

bool unix_address(struct sockaddr_un *address, const char *path)
{
    *address = (struct sockaddr_un){.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address->sun_path) return false;
    strcpy(address->sun_path, path);
    return true;
}

bool unix_address_of(int fd, struct sockaddr_un *address)
{
    socklen_t size = sizeof *address;
    memset(address, 0, size);
    return getsockname(fd, (struct sockaddr *) address, &size) == 0 && address->sun_family == AF_UNIX;
}

pid_t peer_of(int fd)
{
    struct ucred peer;
    socklen_t size = sizeof peer;
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 ? peer.pid : 0;
}
