/* Preloaded into a server: its wall clock is off by the seconds that the link `leap` in its working directory names. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    char seconds[32] = {0};
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && readlink("leap", seconds, sizeof seconds - 1) > 0) {
        time->tv_sec += atol(seconds);
    }
    return result;
}
